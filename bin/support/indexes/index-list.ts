// Finds and prints indexes, and waits for their builds.

import { setTimeout as sleep } from 'node:timers/promises'
import { formatSize } from '../../../lib/base/text/size-text.ts'
import {
  type AdminStore,
  countBuildKeys,
  isIndexInUse,
  type ListedIndex,
  listIndexes
} from '../../../lib/collection/admin/index-admin.ts'
import {
  collectionText,
  definitionText,
  lastUseText,
  pathText,
  problemTexts,
  stateText
} from '../../../lib/collection/admin/index-text.ts'
import { patternText } from '../../../lib/collection/admin/patterns.ts'
import { plainValue } from '../../../lib/collection/records/field-values.ts'
import type { IndexField } from '../../../lib/protocol/kv/indexes/definition.ts'
import type { ClientOptions } from '../options/client-options.ts'
import { formatText, outputOf, printJson, printLine, printTable, printValue, styled } from '../output/print.ts'
import { createProgress } from '../output/progress.ts'
import { CommandError, exitCode } from '../process/exit-code.ts'

const pollMs = 200
const progressLinesMax = 20

/** A node leaves out the indexes that the user may not see, so an empty list does not prove that there is none. */
const noIndexText = 'there is no index that you may see'

export async function findIndex(db: AdminStore, id: number): Promise<ListedIndex> {
  const found = (await listIndexes(db)).find(index => index.id === id)
  if (found !== undefined) return found
  throw new CommandError(exitCode.notFound, `index ${id} not found: 'stretto index' lists those that you may see`)
}

/** @throws CommandError */
export function refuseUnlessReady({ id, state }: ListedIndex): void {
  if (state === 'dropping') throw new CommandError(exitCode.notFound, `index ${id} has been dropped`)
  if (state === 'invalid') throw new CommandError(exitCode.failed, invalidText(id))
  if (state === 'building')
    throw new CommandError(
      exitCode.unavailable,
      `index ${id} is being built: 'stretto index list ${id} --wait' waits for it`
    )
}

function invalidText(id: number): string {
  return `index ${id} is invalid: run 'stretto index rebuild ${id}'`
}

/** Shows one progress bar after another, and returns the first list without a build. */
export async function waitForBuilds(db: AdminStore, read: () => Promise<ListedIndex[]>): Promise<ListedIndex[]> {
  for (;;) {
    const indexes = await read()
    const building = indexes.find(({ state }) => state === 'building')
    if (building === undefined) return indexes
    await followBuild(db, building)
  }
}

async function followBuild(db: AdminStore, first: ListedIndex): Promise<void> {
  const total = await countBuildKeys(db, first)
  if (total === null) process.stderr.write(`waiting for index ${first.id}, whose keys could not be counted\n`)
  const progress = await createProgress(progressLinesMax)
  try {
    let index: ListedIndex | undefined = first
    while (index?.state === 'building') {
      if (total) progress.show(Math.min(index.visitedKeys, total - 1), total, `keys of index ${first.id}`)
      await sleep(pollMs)
      index = (await listIndexes(db)).find(({ id }) => id === first.id)
    }
    if (total && index?.state === 'ready') progress.show(total, total, `keys of index ${first.id}`)
  } finally {
    progress.stop()
  }
}

export async function printIndexes(
  db: AdminStore,
  indexes: readonly ListedIndex[],
  options: ClientOptions
): Promise<void> {
  const output = outputOf(options)
  if (indexes.length === 0) return void process.stderr.write(`${noIndexText}\n`)
  if (output === 'value') return indexes.forEach(({ id }) => printValue(id))
  const totals = await Promise.all(
    indexes.map(async each => (each.state === 'building' ? countBuildKeys(db, each) : null))
  )
  if (output === 'json') return indexes.forEach((index, at) => printJson(jsonOfIndex(index, totals[at]!)))
  // With a column for the collection, a terminal of 80 characters would have no room for the definitions.
  for (const name of new Set(indexes.map(collectionText).sort())) {
    const own = indexes.filter(index => collectionText(index) === name)
    const rows = own.map(index => rowOf(index, totals[indexes.indexOf(index)]!))
    printLine(styled('bold', formatText(name)))
    await printTable(['id', 'definition', 'state', 'entries', 'size', 'last used'], rows)
  }
  for (const index of indexes) {
    const problems = problemTexts(index).join(' and ')
    if (index.state === 'invalid') printLine(invalidText(index.id))
    else if (problems !== '') printLine(`index ${index.id} has ${problems}: run 'stretto index check ${index.id}'`)
  }
}

function rowOf(index: ListedIndex, totalKeys: number | null): (string | number)[] {
  const { id, entries, bytes } = index
  const figures = index.hasFigures ? [entries, formatSize(bytes), lastUseText(index)] : ['-', '-', '-']
  return [id, definitionText(index), stateText(index, totalKeys), ...figures]
}

function jsonOfIndex(index: ListedIndex, totalKeys: number | null): object {
  const { id, state, visitedKeys, entries, bytes, duplicates, oversized, declaredRevision, unusedMs } = index
  const described = {
    id,
    namespace: patternText(index.namespacePattern),
    keys: patternText(index.keyPattern),
    fields: index.fields.map(jsonOfField),
    unique: index.isUnique,
    only: index.conditions.map(({ field, values }) => ({ ...jsonOfField(field), values: values.map(plainValue) })),
    ...(index.excludesNested && { nested: false }),
    state,
    ...(index.isGuard && { guarding: true })
  }
  if (!index.hasFigures) return described
  return {
    ...described,
    ...(state === 'building' && { visitedKeys, totalKeys }),
    entries,
    bytes,
    duplicates,
    oversized,
    declaredRevision,
    unusedMs,
    inUse: isIndexInUse(index)
  }
}

function jsonOfField(field: IndexField): object {
  return {
    field: pathText(field),
    ...(field.isDescending && { descending: true }),
    ...(field.ignoresCase && { ignoreCase: true }),
    ...(field.isDate && { type: 'date' }),
    ...(field.defaultValue !== null && { default: plainValue(field.defaultValue) })
  }
}
