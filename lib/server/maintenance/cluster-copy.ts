// Assembles the continuous backup that the options of a node ask for (`--copy-to`): its uploader, and the start of a
// new cluster from it.
import { openObjectStore } from '../options/backup-url.ts'
import type { ServerOptions } from '../options/options.ts'
import { BackupVacancy } from './backup-vacancy.ts'
import { usualPace } from './copy-pace.ts'
import { CopyStart, type CopyStartParts } from './copy-start.ts'
import { CopyUploader, type CopyUploaderParts } from './copy-uploader.ts'
import type { LastBackup } from './last-backup.ts'
import { OwnerWatch } from './owner-watch.ts'

export interface ClusterCopy {
  /** Null unless the node is ephemeral. */
  readonly vacancy: BackupVacancy | null
  readonly uploader: CopyUploader
  readonly origin: CopyStart
}

interface ClusterCopyParts
  extends Pick<CopyStartParts, 'env' | 'warn' | 'waits' | 'restart' | 'halt'>,
    Pick<CopyUploaderParts, 'runtime' | 'machine'> {
  readonly options: ServerOptions
  readonly lastBackup: Pick<LastBackup, 'completed'>
}

/** Null without the option. */
export function openClusterCopy(parts: ClusterCopyParts): ClusterCopy | null {
  const { copyTo } = parts.options
  if (copyTo === null) return null
  const common = { ...parts, pace: usualPace, wallTime: Date.now }
  // The last upload follows `halt`, so the uploader has requests of its own.
  const requests = new AbortController()
  const open = (signal: AbortSignal) => openObjectStore(copyTo, process.env, signal)
  const completed = (): void => parts.lastBackup.completed()
  const store = open(parts.halt)
  const searchWatch = parts.options.ephemeral
    ? new OwnerWatch(store, parts.env, usualPace, { isEphemeral: true })
    : undefined
  return {
    vacancy: searchWatch === undefined ? null : new BackupVacancy(store, searchWatch),
    uploader: new CopyUploader({ ...common, store: open(requests.signal), requests, completed }),
    origin: new CopyStart({ ...common, store, searchWatch })
  }
}
