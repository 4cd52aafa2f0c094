// Assembles the continuous backup that the options of a node ask for (`--backup-to`): its uploader, and the start of a
// new cluster from it.
import { sleep } from '../base/process/sleep.ts'
import type { NodeRuntime } from '../node/run/node-runtime.ts'
import type { NodeRuntimeParts } from '../node/run/node-runtime-parts.ts'
import type { StateDisk } from '../offline/state-directory.ts'
import type { ServerOptions } from '../options/options.ts'
import { assembleAccess, type RelayNetwork } from './access/assemble-access.ts'
import type { LastBackup } from './full/last-backup.ts'
import { BackupVacancy } from './lease/backup-vacancy.ts'
import { OwnerWatch } from './lease/owner-watch.ts'
import { openBackupStore } from './open-backup-store.ts'
import { usualPace } from './pace.ts'
import { ColdStart, type ColdStartParts } from './start/cold-start.ts'
import { SurvivalWatch } from './start/survival-watch.ts'
import type { ObjectStore } from './stores/object-store.ts'
import type { OpenRequests } from './stores/open-requests.ts'
import { BackupUploader, type BackupUploaderParts } from './upload/uploader.ts'

/** What the life cycle of an ephemeral node asks its backup. */
export interface EphemeralBackup {
  readonly vacancy: BackupVacancy
  readonly survival: SurvivalWatch
  /** Why the backup keeps the node from being ready. */
  readonly reasonsOf: (runtime: NodeRuntime) => readonly string[]
  /** Why this node cannot use the backup; null if it can. */
  readonly problem: () => string | null
}

export interface ContinuousBackup {
  /** Null unless the node is ephemeral. */
  readonly ephemeral: EphemeralBackup | null
  readonly uploader: BackupUploader
  /** What the next run needs. `disk`: the data directory. `hasServed`: this process has had a run before. */
  readonly runParts: (
    disk: StateDisk,
    hasServed: boolean
  ) => Pick<NodeRuntimeParts, 'beginLog' | 'beginsAgain' | 'isObsolete' | 'backup' | 'backedUpTo'>
  readonly start: () => void
}

interface NodeAccess
  extends Pick<ColdStartParts, 'env' | 'warn' | 'waits' | 'restart' | 'halt'>,
    Pick<BackupUploaderParts, 'runtime' | 'machine'> {
  /** Absent: the node neither uses the backup through other nodes, nor lets them use it through this one. */
  readonly relay?: RelayNetwork | undefined
}

interface ContinuousBackupParts extends NodeAccess, Pick<BackupUploaderParts, 'wallTime' | 'completed'> {
  readonly options: ColdStartParts['options'] & BackupUploaderParts['options']
  /** Opens the store with requests that end when the signal aborts. */
  readonly open: (signal: AbortSignal) => ObjectStore
}

interface ServerAccess extends NodeAccess {
  readonly options: ServerOptions
  readonly lastBackup: Pick<LastBackup, 'completed'>
  readonly backupRequests: OpenRequests
}

/** Null without the option. */
export function openContinuousBackup(parts: ServerAccess): ContinuousBackup | null {
  const { backupTo, backupKeys } = parts.options
  if (backupTo === null) return null
  if (backupKeys.includes(null) && backupKeys.some(key => key !== null))
    parts.warn(`${backupTo} is not protected while 'none' is among the backup keys: remove it after snapshot reencrypt`)
  const open = (signal: AbortSignal): ObjectStore =>
    parts.backupRequests.watch(openBackupStore(backupTo, backupKeys, signal))
  return assembleContinuousBackup({ ...parts, open, wallTime: Date.now, completed: () => parts.lastBackup.completed() })
}

/** The simulator calls this with its own clock and bucket. */
export function assembleContinuousBackup(parts: ContinuousBackupParts): ContinuousBackup {
  const { env, options, halt } = parts
  // The last upload follows `halt`, and so may the closing of a claim. So each has requests of its own.
  const [requests, claimRequests] = [new AbortController(), new AbortController()]
  halt.addEventListener('abort', () => {
    const abort = (): void => claimRequests.abort(halt.reason)
    sleep(env, usualPace.stopMs, requests.signal).then(abort, abort)
  })
  const { access, open, serve } = assembleAccess({ ...parts, signal: requests.signal })
  const common = { ...parts, pace: usualPace, store: open(halt) }
  const uploader = new BackupUploader({ ...common, store: open(requests.signal), access, requests })
  const claimStore = options.ephemeral === true ? open(claimRequests.signal) : undefined
  const searchWatch = claimStore && new OwnerWatch(claimStore, env, usualPace, { isEphemeral: true, secrets: options })
  const origin = new ColdStart({ ...common, alone: claimStore && { watch: searchWatch!, claimStore } })
  // A platform lets an instance live until it is ready. Otherwise each restore could be longer than the last one.
  const overdueReasons = (): string[] =>
    origin.isFullBackupOverdue && uploader.isBeforeFullBackup
      ? ['making a full backup, because the last instances have all ended before theirs']
      : []
  return {
    ephemeral:
      searchWatch === undefined
        ? null
        : {
            vacancy: new BackupVacancy(common.store, searchWatch),
            survival: new SurvivalWatch({ ...common, uploader }),
            reasonsOf: runtime => [...uploader.reasonsOf(runtime), ...overdueReasons()],
            problem: () => uploader.status.problem
          },
    uploader,
    runParts: (disk, hasServed) => ({
      ...origin.runParts(disk, hasServed),
      backup: uploader,
      backedUpTo: () => uploader.backedUpTo
    }),
    start: () => {
      serve()
      origin.start()
      uploader.start()
    }
  }
}
