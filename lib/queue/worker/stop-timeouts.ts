// Decides how long a stopping worker waits.
//
// A program stops its workers before its store, and most platforms kill it 30 s after SIGTERM. An ephemeral node that
// has not stopped by then loses its vote and the writes that it has not uploaded, whereas an interrupted job only runs
// again. So the workers of such a node leave time for the HTTP requests and the store, however long a call may take.
import type { SessionClient } from '../../client/session-client.ts'

interface StopTimeouts {
  /** How long the running jobs may take, unless the call has a timeout. */
  readonly jobsMs: number
  /** How long it may then take to return the unfinished jobs to the queue. */
  readonly handBackMs: number
}

export function stopTimeouts({ isOnEphemeralNode, timeoutMs }: SessionClient): StopTimeouts {
  return isOnEphemeralNode === true ? { jobsMs: 15_000, handBackMs: 2_000 } : { jobsMs: 30_000, handBackMs: timeoutMs }
}
