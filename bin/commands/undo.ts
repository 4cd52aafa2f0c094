// `stretto undo KEY`: restores deleted keys or takes back transactions, from the history or the continuous backup.
import type { Command } from 'commander'
import type { ReadEarlierEntries } from '../../lib/backup/restore/past-entries.ts'
import type { RestoreLimit } from '../../lib/backup/restore/restore-plan.ts'
import type { ObjectStore } from '../../lib/backup/stores/object-store.ts'
import { UsageError } from '../../lib/base/errors/usage-error.ts'
import { parseDuration } from '../../lib/base/text/duration-text.ts'
import type { Client } from '../../lib/client/client.ts'
import { isCompacted } from '../../lib/client/watch/key-changes.ts'
import { jsonOfBytes } from '../../lib/node/json-entry.ts'
import { ttlMsMin } from '../../lib/protocol/kv/commands.ts'
import { keyText } from '../../lib/protocol/kv/key-text.ts'
import { entriesInHistory } from '../../lib/undo/history-entries.ts'
import { PutBack, type PutBackOutcome } from '../../lib/undo/put-back.ts'
import { type UndoWritesTerms, undoWrites } from '../../lib/undo/writes/undo-writes.ts'
import { restoreProgress } from '../support/backup/restore-progress.ts'
import { addBackupKeyOption, type BackupKeyOptions, backupKeysOf } from '../support/options/backup-key-options.ts'
import { addClientOptions, type ClientOptions, parseWholeNumber, useClient } from '../support/options/client-options.ts'
import { addRangeOptions } from '../support/options/key-options.ts'
import { readMoment } from '../support/options/moment.ts'
import { runOffline } from '../support/options/offline-options.ts'
import { counted, formatKey, outputOf, printResult, printWarning } from '../support/output/print.ts'
import { createProgress } from '../support/output/progress.ts'
import { CommandError, exitCode, withAdvice } from '../support/process/exit-code.ts'
import { warnOfErasedValues } from '../support/undo/erasure-warning.ts'
import { differenceSummary, printUndo } from '../support/undo/print-undo.ts'
import { readRevisionList } from '../support/undo/revision-list.ts'
import { checkUndoKeys, readUndoKeys, type UndoKeyOptions } from '../support/undo/undo-keys.ts'

interface UndoOptions extends ClientOptions, UndoKeyOptions, BackupKeyOptions {
  readonly revision?: string
  readonly revisions?: string
  readonly at?: string
  readonly writes?: boolean
  readonly until?: string
  readonly paged?: boolean
  readonly allCounters?: boolean
  readonly from?: string
  readonly ttl?: string
  readonly allJobs?: boolean
  readonly yes?: boolean
}

const backupAdvice = 'add --from with the URL of the continuous backup'
const incompleteAdvice = 'the undo is incomplete: run the same command again to continue'
const keysShown = 20
/** A run with fewer transactions ends too soon to need a progress bar. */
const progressFrom = 10_000
const progressLinesMax = 10

export function undo(command: Command): void {
  command
    .argument('<key>', 'the key, or the start of the range')
    .option(
      '--writes',
      'take back whole transactions that have changed these keys (default: only restore deleted keys)'
    )
    .option('--revision <n>', 'the revision of the mistake, as printed by del or history')
    .option('--at <time>', 'instead of --revision: the last revision before the mistake, or with --from a time')
    .option('--until <time>', 'with --writes and --at: the last revision or time to take back (default: now)')
    .option('--revisions <file>', 'with --writes: take back only the revisions in this file, or - for standard input')
    .option('--subtract <key>', 'with --writes: subtract the changes from this total, and keep later ones', collect)
    .option('--leave <key>', 'with --writes: leave this key as it is, such as a counter of ids', collect)
    .option('--paged', 'with --writes: take back a very large transaction in several steps (default: keep it)')
    .option('--all-counters', 'with --writes: also set back counters whose ids may be in use (default: keep them)')
    .option('--from <url>', 'read the keys from this continuous backup (default: from the history of the cluster)')
    .option('--ttl <duration>', 'time to live for keys whose own is not in the history (default: skip them)')
    .option('--all-jobs', 'also put back jobs that may have been completed since (default: skip them)')
    .option('--yes', 'write the keys (default: only show what would be written)')
  addBackupKeyOption(command)
  addRangeOptions(command)
  addClientOptions(command, '1m')
  command.addHelpText(
    'after',
    `
Without --writes, existing keys are never changed, and keys that were created again since do not return.
With --writes, a transaction is taken back with all its keys, unless a later write that stays has changed one of them.
--subtract and --leave can be repeated, and take a prefix if it ends with / or is followed by *.
A tuple key can be given as the command prints it. Completed jobs and locks never return.`
  )
  command.action(runUndo)
}

function collect(value: string, earlier: readonly string[] = []): string[] {
  return [...earlier, value]
}

async function runUndo(text: string, options: UndoOptions): Promise<void> {
  checkUndoKeys(text, options)
  const ttlMs = parseDuration(options.ttl)
  if (ttlMs !== undefined && ttlMs < ttlMsMin) throw new UsageError('--ttl must be at least 1s')
  if (options.writes === true) return runUndoWrites(text, ttlMs, options)
  const { until, revisions, subtract, leave, paged, allCounters } = options
  for (const [flag, value] of Object.entries({ until, revisions, subtract, leave, paged, 'all-counters': allCounters }))
    if (value !== undefined) throw new UsageError(`--${flag} requires --writes`)
  const limit = limitOf(options)
  const { from, yes: writes = false, allJobs = false } = options
  const deletion = options.revision === undefined ? null : limit.revision! + 1
  await useClient(options, async db => {
    const { range } = await readUndoKeys(db, text, options, limit.revision)
    /** Calls `use` with the entries at a moment, and with its revision. */
    const withEntries = async <T>(
      moment: RestoreLimit,
      use: (read: ReadEarlierEntries, revision: number) => Promise<T>
    ): Promise<T> => {
      if (from === undefined) return use(historyOf(db, moment.revision!), moment.revision!)
      return withBackupEntries(options, moment, use)
    }
    const readSurvivors = (): Promise<Set<string>> =>
      withEntries({ revision: deletion! }, async read => {
        const keys = new Set<string>()
        for await (const { key } of read(range)) keys.add(keyText(key))
        return keys
      })
    await withEntries(limit, async (read, revision) => {
      if (from !== undefined) await warnOfErasedValues(db, range, revision)
      const putBack = new PutBack(db, { range, read, revision, deletion, readSurvivors, writes, ttlMs, allJobs })
      return runAndReport(putBack, revision, options)
    })
  })
}

async function runUndoWrites(text: string, ttlMs: number | undefined, options: UndoOptions): Promise<void> {
  if (options.allJobs === true)
    throw new UsageError('--all-jobs and --writes cannot be used together: --writes brings back no job that has run')
  const { after, until, revisions } = await selectedRevisions(options)
  const output = outputOf(options)
  const isPreview = options.yes !== true
  const bar = await createProgress(progressLinesMax)
  await useClient(options, async db => {
    const { range, namedKeys } = await readUndoKeys(db, text, options, after)
    let hasBegun = false
    const result = await undoWrites(db, {
      from: keyText(range.from),
      to: range.to === null ? null : keyText(range.to),
      after,
      until,
      revisions,
      namedKeys,
      holdsValues: isPreview && output === 'json',
      isPreview,
      isPaged: options.paged,
      allCounters: options.allCounters,
      ttlMs,
      now: Date.now,
      readBackup: options.from === undefined ? undefined : backupReader(db, options),
      onCommit: () => void (hasBegun = true),
      progress: (decided, selected) => {
        if (!isPreview && selected >= progressFrom) bar.show(decided, selected, 'transactions')
      }
    })
      .catch((error: unknown) => {
        if (isCompacted(error) && options.from === undefined) throw withAdvice(error, backupAdvice)
        throw hasBegun ? withAdvice(error, incompleteAdvice) : error
      })
      .finally(bar.stop)
    if (result.report.decisions.size === 0)
      throw new CommandError(
        exitCode.notFound,
        `no such key was changed after revision ${after} and up to revision ${result.until}`
      )
    if (options.from !== undefined) await warnOfErasedValues(db, range, after)
    await printUndo({ ...result, after, isPreview, namedKeys, now: Date.now() }, output)
    const differences = differenceSummary(result.report)
    if (differences !== '' && !isPreview) throw new CommandError(exitCode.failed, differences)
    if (differences !== '') note(differences)
    const end = until === undefined ? `--until ${result.until} ` : ''
    if (isPreview) note(`nothing was changed: add ${end}--yes to take these transactions back`)
  })
}

/** Finds the revisions that `--writes` selects. A list needs no span, but may keep that of its preview. */
async function selectedRevisions(
  options: UndoOptions
): Promise<Pick<UndoWritesTerms, 'after' | 'until' | 'revisions'>> {
  if (options.revisions === undefined) return selectedSpan(options)
  const list = await readRevisionList(options.revisions)
  const listed = { after: list[0]! - 1, until: list.at(-1)! }
  const hasSpan = (options.revision ?? options.at ?? options.until) !== undefined
  const { after, until = Math.max(after, listed.until) } = hasSpan ? await selectedSpan(options) : listed
  return { after, until, revisions: new Set(list) }
}

/** Only a replay of the backup gives the revision of a time. */
async function selectedSpan(options: UndoOptions): Promise<Pick<UndoWritesTerms, 'after' | 'until'>> {
  const start = limitOf(options)
  if (options.revision !== undefined) {
    if (options.until !== undefined) throw new UsageError('--until requires --at: --revision selects one transaction')
    return { after: start.revision!, until: start.revision! + 1 }
  }
  const revisionAt = async (moment: RestoreLimit): Promise<number> =>
    moment.revision ?? (await withBackupEntries(options, moment, async (_, revision) => revision))
  const end = options.until === undefined ? undefined : momentOf('--until', options.until, options)
  const after = await revisionAt(start)
  const until = end === undefined ? undefined : await revisionAt(end)
  if (until !== undefined && until < after) throw new UsageError('--until must be later than --at')
  return { after, until }
}

async function openBackup(options: UndoOptions): Promise<ObjectStore> {
  const { openBackupStore } = await import('../../lib/backup/open-backup-store.ts')
  return openBackupStore(options.from!, backupKeysOf(options))
}

async function withBackupEntries<T>(
  options: UndoOptions,
  moment: RestoreLimit,
  use: (read: ReadEarlierEntries, revision: number) => Promise<T>
): Promise<T> {
  const { withPastEntries } = await import('../../lib/backup/restore/past-entries.ts')
  const store = await openBackup(options)
  return runOffline(() =>
    withPastEntries(store, { ...moment, warn: printWarning }, restoreProgress(), (read, { revision }) =>
      use(read, revision)
    )
  )
}

function backupReader(db: Client<Uint8Array>, options: UndoOptions): UndoWritesTerms['readBackup'] {
  return async (selection, take) => {
    const { readBackupTransactions } = await import('../../lib/undo/writes/backup-reader.ts')
    const store = await openBackup(options)
    return runOffline(() => readBackupTransactions(store, db.clusterId!, selection, take, restoreProgress()))
  }
}

function note(line: string): void {
  process.stderr.write(`${line}\n`)
}

/** The last moment before the mistake. */
function limitOf(options: UndoOptions): RestoreLimit {
  const { revision, at } = options
  if ((revision === undefined) === (at === undefined))
    throw new UsageError("give either --revision or --at: 'stretto history KEY' shows the revision of a deletion")
  return at === undefined
    ? { revision: parseWholeNumber('--revision', revision, 2)! - 1 }
    : momentOf('--at', at, options)
}

function momentOf(flag: string, text: string, { from }: UndoOptions): RestoreLimit {
  const limit = readMoment(text, flag)
  if (limit.revision === 0) throw new UsageError(`${flag} needs a revision of at least 1`)
  if (limit.time !== undefined && from === undefined)
    throw new UsageError(`a time in ${flag} requires --from: the history has only revisions`)
  return limit
}

function historyOf(db: Client<Uint8Array>, atRevision: number): ReadEarlierEntries {
  return async function* (range) {
    try {
      yield* entriesInHistory(db, range, atRevision)
    } catch (error) {
      if (!isCompacted(error)) throw error
      throw withAdvice(error, backupAdvice)
    }
  }
}

async function runAndReport(putBack: PutBack, revision: number, options: UndoOptions): Promise<void> {
  const { yes: writes = false } = options
  const counts: Record<PutBackOutcome, number> = {
    restored: 0,
    kept: 0,
    expired: 0,
    unknownTtl: 0,
    deletedLater: 0,
    superseded: 0,
    unclearJobs: 0,
    refused: 0
  }
  const first: Uint8Array[] = []
  try {
    for await (const [{ key }, outcome] of putBack.run()) {
      if (++counts[outcome] <= keysShown && outcome === 'restored') first.push(key)
    }
  } catch (error) {
    throw putBack.hasWritten ? withAdvice(error, incompleteAdvice) : error
  }
  const { restored, kept, expired, unknownTtl, deletedLater, superseded, unclearJobs, refused } = counts
  if (Object.values(counts).every(count => count === 0))
    throw new CommandError(exitCode.notFound, `no such key existed at revision ${revision}`)
  const json = { written: writes, revision, ...counts, first: first.map(key => jsonOfBytes('key', key)) }
  const more = restored > first.length ? [`and ${restored - first.length} more`] : []
  const gone = superseded === 0 ? '' : `, ${superseded} were created again or completed`
  const done = `${counted(restored, 'key')} of revision ${revision} ${writes ? 'put back' : 'would be put back'}`
  const summary = `${done}; ${kept} exist and are kept, ${expired} have expired since${gone}`
  printResult(options, json, restored, [...first.map(formatKey), ...more, summary].join('\n'))
  if (deletedLater > 0)
    note(`${deletedLater} keys were deleted by later changes, such as further pages: --at ${revision} includes them`)
  if (!writes && !putBack.knowsAllChanges)
    note(`the history no longer reaches revision ${revision}: a key that was created and deleted again may return`)
  if (!writes) note('nothing was changed: add --yes to write the keys')
  for (const refusal of putBack.refusals) note(refusal)
  const leftOut = [
    refused > 0 &&
      `${refused === 1 ? '1 key is' : `${refused} keys are`} left out because of an index: remove the cause and run the command again`,
    unknownTtl > 0 &&
      `${unknownTtl} keys are left out, since the history does not have their ttl: add --from URL, or --ttl`,
    unclearJobs > 0 &&
      `${unclearJobs} jobs are left out, since the history cannot tell whether they were completed: add --all-jobs`
  ]
    .filter(Boolean)
    .join('; ')
  if (leftOut === '') return
  if (writes) throw new CommandError(exitCode.failed, leftOut)
  note(leftOut)
}
