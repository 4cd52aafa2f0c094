// Distinguishes the ports on which an application listens from those of the nodes in its thread.
import type { Server } from 'node:net'

const nodeListeners = new Set<Server>()

/** Call it when a node has begun to listen. */
export function addNodeListener(listener: Server): void {
  nodeListeners.add(listener)
  listener.once('close', () => nodeListeners.delete(listener))
}

/**
 * Whether this thread listens on a TCP port that belongs to no node. Node reports the resources of each thread
 * separately, and includes the ports that were opened before this library was loaded. A runtime that does not even
 * report the ports of the nodes proves nothing, so the answer is true there.
 */
export function applicationListens(): boolean {
  const ports = process.getActiveResourcesInfo?.().filter(kind => kind === 'TCPServerWrap').length
  return ports !== [...nodeListeners].filter(({ listening }) => listening).length
}
