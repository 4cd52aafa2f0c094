// The answer of `/queues`, which the console reads too.
import type { QueueStats } from '../../queue/store/job-listing.ts'

/** One queue in the answer. */
export interface QueueRow extends QueueStats {
  readonly queue: string
  /** The prefix of its namespace; absent if it has none, or if that is not valid UTF-8. */
  readonly namespace?: string
  readonly namespaceBase64?: string
}

/** Has `queues`, or else `error`. */
export interface QueuesAnswer {
  readonly queues?: readonly QueueRow[]
  readonly error?: string
  /** The node needs more time, so the request may be repeated. */
  readonly counting?: true
}
