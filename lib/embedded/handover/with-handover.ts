// Gives a `HandoverServer` the clock, the bucket and the HTTP servers of a real process. The library loads this module
// on demand, because most applications never need the code of the backup in their own thread.
import type { HandoverOptions } from '../../backup/lease/handover-request.ts'
import { openBackupStore } from '../../backup/open-backup-store.ts'
import { applicationListens } from '../../base/process/listening-ports.ts'
import { realEnv } from '../../base/process/real-env.ts'
import type { NodeLog } from '../../node/run/log.ts'
import type { ServerOptions } from '../../options/options.ts'
import type { LinkedServer } from '../controlled-server.ts'
import { HandoverServer } from './handover-server.ts'
import { watchHttpServers } from './visits.ts'

export function withHandover(
  first: LinkedServer,
  createServer: () => Promise<LinkedServer>,
  options: ServerOptions & Required<HandoverOptions> & { readonly backupTo: string },
  log: NodeLog
): HandoverServer {
  const open = (signal: AbortSignal) => openBackupStore(options.backupTo, options.backupKeys, signal)
  const parts = { env: realEnv(), log, options, open, createServer, watchVisitors: watchHttpServers }
  return new HandoverServer({ ...parts, listens: applicationListens }, first)
}
