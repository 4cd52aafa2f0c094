// `stretto index check`: prints the problems of indexes while they are found, and says what to do about them.

import { quote } from '../../../lib/base/errors/message-text.ts'
import { type AdminStore, type ListedIndex, readCheckPages } from '../../../lib/collection/admin/index-admin.ts'
import { zonelessTimeText } from '../../../lib/collection/admin/index-text.ts'
import { jsonOfBytes } from '../../../lib/node/json-entry.ts'
import type { IndexFinding } from '../../../lib/protocol/kv/indexes/inspection.ts'
import { instantFormsText } from '../../../lib/protocol/kv/indexes/instant.ts'
import type { ClientOptions } from '../options/client-options.ts'
import { formatKey, outputDrained, outputOf, printJson, printLine, printValue } from '../output/print.ts'
import { CommandError, exitCode } from '../process/exit-code.ts'
import { refuseUnlessReady } from './index-list.ts'

type Problem = IndexFinding & { readonly kind: Exclude<IndexFinding['kind'], 'zoneless-time'> }

const explanations: Readonly<Record<Problem['kind'], string>> = {
  duplicate: 'these records are duplicates',
  oversized: 'this record is oversized',
  missing: 'an entry of this record is missing',
  stale: 'an entry does not match its record',
  'invalid-date': 'this record has an invalid date, which counts as null',
  'unsortable-time': 'this record has a time whose text does not sort as its instant does'
}

/** Checks all indexes that are ready. @throws CommandError for any problem, and if an index is not ready */
export async function checkIndexes(
  db: AdminStore,
  indexes: readonly ListedIndex[],
  options: ClientOptions
): Promise<void> {
  if (indexes.length === 0)
    throw new CommandError(exitCode.notFound, 'nothing was checked, because there is no index that you may check')
  const advice = new Set<string>()
  let total = 0
  for (const { id } of indexes.filter(({ state }) => state === 'ready')) {
    let problems = 0
    let checkedKeys = 0
    const notedFields = new Set<string>()
    for await (const part of readCheckPages(db, id)) {
      checkedKeys = part.checkedKeys
      for (const finding of part.findings) {
        if (isProblem(finding)) {
          problems++
          printFinding(id, finding, options)
          advice.add(adviceFor(id, finding))
        } else if (!notedFields.has(finding.field!)) {
          notedFields.add(finding.field!)
          process.stderr.write(`${formatKey(finding.keys[0]!)}: ${zonelessTimeText(id, finding.field!)}\n`)
        }
      }
      await outputDrained()
    }
    process.stderr.write(`index ${id}: ${problemsText(problems)} in ${checkedKeys} keys\n`)
    total += problems
  }
  const unchecked = indexes.filter(({ state }) => state !== 'ready')
  if (indexes.length > 1)
    for (const { id, state } of unchecked) process.stderr.write(`index ${id}: not checked, because it is ${state}\n`)
  if (total > 0) throw new CommandError(exitCode.failed, `${problemsText(total)} found: ${[...advice].join('; ')}`)
  const worst = unchecked.find(({ state }) => state === 'invalid') ?? unchecked[0]
  if (worst !== undefined) refuseUnlessReady(worst)
}

function isProblem(finding: IndexFinding): finding is Problem {
  return finding.kind !== 'zoneless-time'
}

function adviceFor(id: number, { kind, field = '' }: Problem): string {
  if (kind === 'invalid-date') return `change ${quote(field)} of these records to ${instantFormsText}`
  if (kind === 'unsortable-time')
    return `give the field ${quote(field)} type: 'date' in the application, and then drop index ${id}`
  return kind === 'missing' || kind === 'stale'
    ? `run 'stretto index rebuild ${id}'`
    : `change or delete the ${kind} records`
}

function problemsText(count: number): string {
  return count === 1 ? '1 problem' : `${count || 'no'} problems`
}

function printFinding(id: number, { kind, keys, field }: Problem, options: ClientOptions): void {
  const output = outputOf(options)
  if (output === 'json') printJson({ id, kind, field, records: keys.map(key => jsonOfBytes('key', key)) })
  else if (output === 'value') for (const key of keys) printValue(key)
  else printLine(`index ${id}: ${explanations[kind]}: ${keys.map(formatKey).join(', ') || 'the record is gone'}`)
}
