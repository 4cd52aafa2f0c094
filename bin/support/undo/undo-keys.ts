// The keys on the command line of `stretto undo`: the selected range, and those of `--subtract` and `--leave`.
//
// Each can be a tuple in the form in which the command prints it. A key may also really be called `files/(1)`, so such
// a text counts as a tuple only if no stored key begins with it.
import { UsageError } from '../../../lib/base/errors/usage-error.ts'
import type { Client } from '../../../lib/client/client.ts'
import { endOfPrefix } from '../../../lib/client/values/encoding.ts'
import { isCompacted } from '../../../lib/client/watch/key-changes.ts'
import { keyOfTupleText } from '../../../lib/console/keys/tuple-key-text.ts'
import type { KeyRange } from '../../../lib/protocol/kv/fields.ts'
import { keyText } from '../../../lib/protocol/kv/key-text.ts'
import { keyAfter } from '../../../lib/protocol/kv/watches.ts'
import type { NamedKey } from '../../../lib/undo/writes/numbers.ts'
import { keyOf, type RangeOptions, rangeOf } from '../options/key-options.ts'
import { formatText } from '../output/print.ts'

export interface UndoKeyOptions extends RangeOptions {
  readonly subtract?: readonly string[]
  readonly leave?: readonly string[]
}

interface UndoKeys {
  readonly range: KeyRange
  readonly namedKeys: readonly NamedKey[]
}

/** Finds mistakes before the command connects. @throws UsageError */
export function checkUndoKeys(text: string, options: UndoKeyOptions): void {
  parseKeys(text, options, each => keyOfTupleText(each) ?? each)
}

/** @param revision - The last one before the mistake, which may have deleted the key. */
export async function readUndoKeys(
  db: Client<Uint8Array>,
  text: string,
  options: UndoKeyOptions,
  revision: number | undefined
): Promise<UndoKeys> {
  const { rangeEnd = '', subtract = [], leave = [] } = options
  const tuples = new Map<string, string>()
  for (const each of [text, rangeEnd, ...[...subtract, ...leave].map(withoutStar)]) {
    const tuple = keyOfTupleText(each)
    if (tuple !== null && !(await isStored(db, each)) && !(await isStored(db, each, revision))) tuples.set(each, tuple)
  }
  return parseKeys(text, options, each => tuples.get(each) ?? each)
}

async function isStored(db: Client<Uint8Array>, prefix: string, atRevision?: number): Promise<boolean> {
  try {
    return (await db.page({ prefix, atRevision, limit: 1, keysOnly: true })).entries.length > 0
  } catch (error) {
    if (isCompacted(error)) return false
    throw error
  }
}

function parseKeys(text: string, options: UndoKeyOptions, storedForm: (text: string) => string): UndoKeys {
  const bytesOf = (each: string): Uint8Array => Buffer.from(keyOf(storedForm(each), options))
  const namedKeys: NamedKey[] = []
  for (const treatment of ['subtract', 'leave'] as const) {
    for (const each of options[treatment] ?? []) {
      if (each === '') throw new UsageError(`--${treatment} needs a key or a prefix`)
      const key = keyText(bytesOf(withoutStar(each)))
      const isPrefix = each.endsWith('*') || key.endsWith('/')
      if (namedKeys.some(other => other.key === key && other.isPrefix === isPrefix && other.treatment !== treatment))
        throw new UsageError(`--subtract and --leave cannot both name '${formatText(each)}'`)
      namedKeys.push({ key, isPrefix, treatment })
    }
  }
  const from = bytesOf(text)
  const { rangeEnd } = options
  const bounds = rangeOf(from, rangeEnd === undefined ? options : { ...options, rangeEnd: storedForm(rangeEnd) })
  if (bounds === null) return { range: { from, to: keyAfter(from) }, namedKeys }
  return { range: { from, to: 'prefix' in bounds ? endOfPrefix(from) : Buffer.from(bounds.to) }, namedKeys }
}

function withoutStar(text: string): string {
  return text.replace(/\*$/, '')
}
