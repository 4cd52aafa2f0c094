// The answer of `/queues`, which the console reads too.
import type { QueueStats } from '../../../queue/store/job-listing.ts'

export interface NamespaceRow {
  /** The prefix of the namespace; absent if there is none, or if it is not valid UTF-8. */
  readonly namespace?: string
  readonly namespaceBase64?: string
}

/** One queue in the answer. */
export interface QueueRow extends QueueStats, NamespaceRow {
  readonly queue: string
}

/** Has `queues` and `lockNamespaces`, or else `error`. */
export interface QueuesAnswer {
  readonly queues?: readonly QueueRow[]
  /** The namespaces that have locks, semaphores or elections. */
  readonly lockNamespaces?: readonly NamespaceRow[]
  readonly error?: string
  /** The node needs more time, so the request may be repeated. */
  readonly counting?: true
}
