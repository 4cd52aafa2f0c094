// `stretto undo KEY`: puts deleted keys back into the running cluster, from its history or from its continuous backup.
import type { Command } from 'commander'
import type { ReadEarlierEntries } from '../lib/backup/restore/past-entries.ts'
import type { RestoreLimit } from '../lib/backup/restore/restore-plan.ts'
import { parseDuration } from '../lib/base/duration-text.ts'
import { UsageError } from '../lib/base/usage-error.ts'
import type { Client } from '../lib/client/client.ts'
import { endOfPrefix, type Key } from '../lib/client/encoding.ts'
import { isCompacted } from '../lib/client/watch/key-changes.ts'
import { jsonOfBytes } from '../lib/node/json-entry.ts'
import type { KeyRange } from '../lib/protocol/kv/fields.ts'
import { keyAfter } from '../lib/protocol/kv/watches.ts'
import { keyText } from '../lib/storage/rows/row-format.ts'
import { entriesInHistory } from '../lib/undo/history-entries.ts'
import { PutBack, type PutBackOutcome } from '../lib/undo/put-back.ts'
import { addBackupKeyOption, type BackupKeyOptions, backupKeysOf } from './support/backup-key-options.ts'
import { addClientOptions, type ClientOptions, parseWholeNumber, useClient } from './support/client-options.ts'
import { CommandError, errorLine, exitCode, exitCodeOf } from './support/exit-code.ts'
import { addRangeOptions, keyOf, type RangeOptions, rangeOf } from './support/key-options.ts'
import { readMoment } from './support/moment.ts'
import { runOffline } from './support/offline-options.ts'
import { formatBytes, outputOf, printJson, printLine, printValue } from './support/print.ts'
import { restoreProgress } from './support/restore-progress.ts'

interface UndoOptions extends ClientOptions, RangeOptions, BackupKeyOptions {
  readonly revision?: string
  readonly at?: string
  readonly from?: string
  readonly ttl?: string
  readonly allJobs?: boolean
  readonly yes?: boolean
}

const keysShown = 20
const ttlMsMin = 1_000

export function undo(command: Command): void {
  command
    .argument('<key>', 'the key, or the start of the range')
    .option('--revision <n>', 'the revision of the deletion, as printed by del')
    .option('--at <time>', 'instead of --revision: a revision at which the keys existed, or with --from a time')
    .option('--from <url>', 'read the keys from this continuous backup (default: from the history of the cluster)')
    .option('--ttl <duration>', 'ttl for keys whose original ttl is not in the history (default: skip them)')
    .option('--all-jobs', 'also put back jobs that may have been completed since (default: skip them)')
    .option('--yes', 'write the keys (default: only show what would be written)')
  addBackupKeyOption(command)
  addRangeOptions(command)
  addClientOptions(command, '1m')
  command.addHelpText(
    'after',
    '\nExisting keys are never changed. Keys that were created again since, and completed jobs, do not return.'
  )
  command.action(runUndo)
}

async function runUndo(text: string, options: UndoOptions): Promise<void> {
  const range = keyRangeOf(keyOf(text, options), options)
  const limit = limitOf(options)
  const ttlMs = parseDuration(options.ttl)
  if (ttlMs !== undefined && ttlMs < ttlMsMin) throw new UsageError('--ttl must be at least 1s')
  const { from, yes: writes = false, allJobs = false } = options
  const deletion = options.revision === undefined ? null : limit.revision! + 1
  await useClient(options, async db => {
    /** Calls `use` with the entries at a moment, and with its revision. */
    const withEntries = async <T>(
      moment: RestoreLimit,
      use: (read: ReadEarlierEntries, revision: number) => Promise<T>
    ): Promise<T> => {
      if (from === undefined) return use(historyOf(db, moment.revision!), moment.revision!)
      const { openBackupStore } = await import('../lib/backup/open-backup-store.ts')
      const { withPastEntries } = await import('../lib/backup/restore/past-entries.ts')
      const store = openBackupStore(from, backupKeysOf(options))
      return runOffline(() =>
        withPastEntries(store, moment, restoreProgress(), (read, { revision }) => use(read, revision))
      )
    }
    const readSurvivors = (): Promise<Set<string>> =>
      withEntries({ revision: deletion! }, async read => {
        const keys = new Set<string>()
        for await (const { key } of read(range)) keys.add(keyText(key))
        return keys
      })
    await withEntries(limit, (read, revision) => {
      const putBack = new PutBack(db, { range, read, revision, deletion, readSurvivors, writes, ttlMs, allJobs })
      return runAndReport(putBack, revision, options)
    })
  })
}

function keyRangeOf(key: Key, options: RangeOptions): KeyRange {
  const bounds = rangeOf(key, options)
  const from = Buffer.from(key)
  if (bounds === null) return { from, to: keyAfter(from) }
  return { from, to: 'prefix' in bounds ? endOfPrefix(from) : Buffer.from(bounds.to) }
}

/** The moment at which the keys existed. */
function limitOf({ revision, at, from }: UndoOptions): RestoreLimit {
  if ((revision === undefined) === (at === undefined))
    throw new UsageError("give either --revision or --at: 'stretto history KEY' shows the revision of a deletion")
  const limit = at === undefined ? { revision: parseWholeNumber('--revision', revision, 2)! - 1 } : readMoment(at)
  if (limit.revision === 0) throw new UsageError('--at needs a revision of at least 1')
  if (limit.time !== undefined && from === undefined)
    throw new UsageError('a time in --at requires --from: the history has only revisions')
  return limit
}

function historyOf(db: Client<Uint8Array>, atRevision: number): ReadEarlierEntries {
  return async function* (range) {
    try {
      yield* entriesInHistory(db, range, atRevision)
    } catch (error) {
      if (!isCompacted(error)) throw error
      throw new CommandError(exitCodeOf(error), `${errorLine(error)}; add --from with the URL of the continuous backup`)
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
    unclearJobs: 0
  }
  const first: Uint8Array[] = []
  for await (const [{ key }, outcome] of putBack.run()) {
    if (++counts[outcome] <= keysShown && outcome === 'restored') first.push(key)
  }
  const { restored, kept, expired, unknownTtl, deletedLater, superseded, unclearJobs } = counts
  if (Object.values(counts).every(count => count === 0))
    throw new CommandError(exitCode.notFound, `no such key existed at revision ${revision}`)
  const output = outputOf(options)
  if (output === 'json')
    printJson({ written: writes, revision, ...counts, first: first.map(key => jsonOfBytes('key', key)) })
  else if (output === 'value') printValue(restored)
  else {
    for (const key of first) printLine(formatBytes(key))
    if (restored > first.length) printLine(`and ${restored - first.length} more`)
    const gone = superseded === 0 ? '' : `, ${superseded} were created again or completed`
    const others = `${kept} exist and are kept, ${expired} have expired since${gone}`
    printLine(
      `${restored} ${restored === 1 ? 'key' : 'keys'} of revision ${revision} ${writes ? 'put back' : 'would be put back'}; ${others}`
    )
  }
  const note = (line: string): void => void process.stderr.write(`${line}\n`)
  if (deletedLater > 0)
    note(`${deletedLater} keys were deleted by later changes, such as further pages: --at ${revision} includes them`)
  if (!writes && !putBack.knowsAllChanges)
    note(`the history no longer reaches revision ${revision}: a key that was created and deleted again may return`)
  if (!writes) note('nothing was changed: add --yes to write the keys')
  const leftOut = [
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
