// The log of an embedded node whose application has given it none.
import { embeddedLog, type NodeLog, silentLog } from '../node/run/log.ts'
import { threadPoolCause } from '../server/thread-pool-watch.ts'
import { reportOnStderr } from './wait-report.ts'

/**
 * Without `log`, a node is silent, except that it says if strangers have access or logins are in danger, and names a
 * full thread pool once: no call and no status shows that cause. `kind`: the function that the application has called.
 */
export function logOrDefault(kind: string, log: NodeLog | undefined): NodeLog {
  if (log !== undefined) return embeddedLog(log)
  let isReported = false
  const warn = ({ cause, event }: { readonly cause?: unknown; readonly event?: unknown }, text: string): void => {
    if (event === 'access' || event === 'login') return reportOnStderr(`${kind}: ${text}`)
    if (cause !== threadPoolCause || isReported) return
    isReported = true
    reportOnStderr(`${kind}: ${text}`)
  }
  return { ...silentLog, warn }
}
