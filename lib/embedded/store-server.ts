// Creates the node of `startStore`: in a worker thread where it should and can have one, or else in this thread.
import { maySync, requireSync } from '../base/process/permissions.ts'
import { errorText } from '../base/usage-error.ts'
import type { NodeLog } from '../node/run/log.ts'
import type { ServerOptions } from '../options/options.ts'
import { linksInMemory, type OwnLinks } from '../server/clients/own-node-net.ts'
import type { ControlledServer } from './embedded-server.ts'
import { nodeWorkerCode, placeNode } from './thread/placement.ts'
import { ThreadedServer } from './thread/threaded-server.ts'

/** A node that has not started yet. */
interface StoreServer {
  readonly server: ControlledServer
  readonly links: OwnLinks
  /** Why the node has no thread of its own; null if it has one, or should have none. */
  readonly mainThreadReason: string | null
}

/**
 * @param thread - The option of `startStore`.
 * @throws UsageError
 */
export async function createStoreServer(thread: unknown, options: ServerOptions, log: NodeLog): Promise<StoreServer> {
  const placement = placeNode(thread, options, { memoryLimit: process.constrainedMemory(), maySync: maySync() })
  if (!placement.isThread) return inThisThread(options, log, placement.reason)
  try {
    const server = await ThreadedServer.load(nodeWorkerCode(), options, log)
    return { server, links: server, mainThreadReason: null }
  } catch (error) {
    return inThisThread(options, log, errorText(error))
  }
}

async function inThisThread(options: ServerOptions, log: NodeLog, reason: string | null): Promise<StoreServer> {
  const obstacle = reason === null ? '' : ` (no thread has started: ${reason})`
  requireSync(`let the node have a thread, with --allow-worker and without \`thread: false\`${obstacle}`)
  const { createKvServer } = await import('./local-server.ts')
  const server = createKvServer(options, log)
  return { server, links: linksInMemory(server), mainThreadReason: reason }
}
