// What the trace and the tests can follow in a cluster.
import type { Envelope } from '../../raft/message.ts'
import type { SimNode } from '../node/sim-node.ts'

/** Sees what happens in a cluster. The nodes do not notice it. */
export interface ClusterObserver {
  /** A message was sent. It may still be lost. */
  sent?(envelope: Envelope): void
  /** A message arrived; called twice if the network duplicated it. */
  delivered?(envelope: Envelope): void
  /** A message was lost in the network or reached no process. */
  dropped?(envelope: Envelope, why: string): void
  /** Called after each event that may have changed this node. */
  afterEvent?(node: SimNode): void
  runStarted?(node: SimNode): void
  /** The node stopped; its process too if `processRun` is null. */
  runEnded?(node: SimNode): void
  /** A line of the node's log. */
  warn?(node: SimNode, line: string): void
}
