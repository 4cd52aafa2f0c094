// `stretto get KEY...`: reads keys, or a range of keys, at one revision.
import { type Command, Option } from 'commander'
import { UsageError } from '../../lib/base/errors/usage-error.ts'
import { formatDuration, parseDuration } from '../../lib/base/text/duration-text.ts'
import type { Client, Key } from '../../lib/client/client.ts'
import { jsonOfEntry, type PlainEntry } from '../../lib/node/json-entry.ts'
import { type Consistency, consistencies } from '../../lib/protocol/client.ts'
import { addClientOptions, type ClientOptions, parseWholeNumber, useClient } from '../support/options/client-options.ts'
import { addRangeOptions, keyOf, type RangeOptions, rangeOf, refuseMissing } from '../support/options/key-options.ts'
import { folderHint, type ReadTerms } from '../support/output/folder-hint.ts'
import {
  counted,
  type Output,
  outputDrained,
  outputOf,
  printArriving,
  printEntries,
  printJson,
  printLine,
  printResult,
  printValue
} from '../support/output/print.ts'
import { addExplainOption, type ExplainOptions, printTimings } from '../support/output/timings.ts'

interface GetOptions extends ClientOptions, RangeOptions, ExplainOptions {
  readonly limit?: string
  readonly keysOnly?: boolean
  readonly countOnly?: boolean
  readonly raw?: boolean
  readonly consistency?: Consistency
  readonly atRevision?: string
  readonly minRevision?: string
  readonly maxStaleness?: string
}

export function get(command: Command): void {
  command
    .argument('<key...>', 'the keys, or the start of the range')
    .option('--limit <n>', 'maximum number of keys of a range')
    .option('--keys-only', 'print keys without values')
    .option('--count-only', 'print only the number of keys')
    .option('--raw', 'print only the bytes of the value, without a line feed')
    .addOption(
      new Option(
        '--consistency <level>',
        'consistency of the read: linearizable (default), lease, session or stale'
      ).choices(consistencies)
    )
    .option('--at-revision <n>', 'read the state at this earlier revision')
    .option('--min-revision <n>', 'read a state of at least this revision')
    .option(
      '--max-staleness <duration>',
      "with --consistency stale: maximum time since the node's last contact with a leader"
    )
  addRangeOptions(command)
  addExplainOption(command)
  addClientOptions(command)
  command.action(runGet)
}

async function runGet(texts: readonly string[], options: GetOptions): Promise<void> {
  const { limit, keysOnly = false, countOnly = false, raw = false, maxStaleness } = options
  const keys = texts.map(text => keyOf(text, options))
  const key = keys[0]!
  const bounds = rangeOf(key, options)
  const isSingle = keys.length === 1 && bounds === null
  if (keys.length > 1 && bounds !== null) throw new UsageError('a range takes only one KEY')
  if (keys.length > 1 && (countOnly || options.explain === true))
    throw new UsageError('--count-only and --explain cannot be used with several keys')
  if (raw && (!isSingle || keysOnly || countOnly)) throw new UsageError('--raw requires a single key with its value')
  if (countOnly && (keysOnly || limit !== undefined))
    throw new UsageError('--count-only excludes --keys-only and --limit')
  if (countOnly && options.explain === true) throw new UsageError('--count-only and --explain cannot be used together')
  if (bounds === null && limit !== undefined)
    throw new UsageError('--limit requires a range: add --prefix or --range-end')
  if (maxStaleness !== undefined && options.consistency !== 'stale') {
    throw new UsageError('--max-staleness requires --consistency stale')
  }
  const terms = {
    consistency: options.consistency,
    atRevision: parseWholeNumber('--at-revision', options.atRevision, 1),
    minRevision: parseWholeNumber('--min-revision', options.minRevision, 1),
    maxStaleness: parseDuration(maxStaleness)
  }
  const explained = { ...terms, explain: options.explain }
  const most = parseWholeNumber('--limit', limit, 1)
  const output = outputOf(options)
  await useClient(options, async db => {
    if (bounds !== null && countOnly) return printCount(await db.count({ ...bounds, ...terms }), options)
    if (bounds !== null) return printRange(db, { ...bounds, ...explained, limit: most, keysOnly }, output)
    if (!isSingle) {
      const found = await db.getMany(keys, terms)
      await printFound(found, keysOnly, output)
      return refuse(
        db,
        keys.filter((_, at) => found[at] === null),
        terms
      )
    }
    const reading = await db.read(key, explained)
    const { entry, timings } = reading
    if (countOnly) return printCount(entry === null ? 0 : 1, options)
    if (entry === null) await printTimings(timings, output)
    if (entry === null) return refuse(db, keys, terms)
    const plain = keysOnly ? { ...entry, value: null } : entry
    if (raw) {
      process.stdout.write(entry.value)
      return printTimings(timings, output)
    }
    const { revision, servedBy, age } = reading
    const isWeaker = options.consistency !== undefined && options.consistency !== 'linearizable'
    if (output === 'json' && isWeaker) printJson({ ...jsonOfEntry(plain), revision, servedBy, age })
    else if (output !== 'table') printEntry(plain, output)
    else {
      await printEntries([plain])
      const old = age === 0 ? '' : `, at most ${formatDuration(age)} old`
      if (isWeaker) printLine(`served by ${servedBy} at revision ${revision}${old}`)
    }
    await printTimings(timings, output)
  })
}

async function printFound(found: readonly (PlainEntry | null)[], keysOnly: boolean, output: Output): Promise<void> {
  const entries = found.filter(entry => entry !== null).map(entry => (keysOnly ? { ...entry, value: null } : entry))
  if (output !== 'table') for (const entry of entries) printEntry(entry, output)
  else if (entries.length > 0) await printEntries(entries)
}

/** @throws CommandError if a key was not found */
async function refuse(db: Client<Uint8Array>, missing: readonly Key[], terms: ReadTerms): Promise<void> {
  const [key] = missing
  refuseMissing(missing, missing.length === 1 ? await folderHint(db, key!, terms) : '')
}

async function printRange(
  db: Client<Uint8Array>,
  range: Parameters<Client<Uint8Array>['range']>[0],
  output: Output
): Promise<void> {
  const entries = db.range(range)
  if (output === 'table') {
    const count = await printArriving(entries)
    printLine(counted(count, 'key'))
  } else {
    for await (const entry of entries) {
      printEntry(entry, output)
      await outputDrained()
    }
  }
  await printTimings(entries.timings, output)
}

function printEntry(entry: PlainEntry, output: Output): void {
  if (output === 'json') printJson(jsonOfEntry(entry))
  else printValue(entry.value ?? entry.keyBytes ?? entry.key)
}

function printCount(count: number, options: GetOptions): void {
  printResult(options, { count }, count, counted(count, 'key'))
}
