// The events that a node reports to its application. The public types import this instead of the whole server.
import type { NodeId } from '../raft/types.ts'

/** The events of a node. */
export interface ServerEvents {
  /** The known leader has changed; null if there is none. */
  readonly leader: (id: NodeId | null) => void
  /** This node has stopped because of an error. */
  readonly ended: (error: Error) => void
}
