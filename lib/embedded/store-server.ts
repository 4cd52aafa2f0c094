// Creates the node of `startStore`, and decides whether it runs in a worker thread or in that of the application.
import { type NamingOptions, namesOthers } from '../backup/lease/names-others.ts'
import { errorText, UsageError } from '../base/errors/usage-error.ts'
import { maySync, requireSync } from '../base/process/permissions.ts'
import { realEnv } from '../base/process/real-env.ts'
import type { NodeLog } from '../node/run/log.ts'
import type { ServerOptions } from '../options/options.ts'
import { linksInMemory } from '../server/clients/own-node-net.ts'
import type { LinkedServer } from './controlled-server.ts'
import type { HandoverServer } from './handover/handover-server.ts'
import { NodeThread, nodeWorkerCode } from './thread/node-thread.ts'
import { ThreadedServer } from './thread/threaded-server.ts'

/**
 * Below this memory limit, a node gets no thread by default. Even without one it takes up to 215 MiB, so a container of
 * 256 MiB has no room for a second heap.
 */
const memoryLimitMin = 335_544_320

/** A node that has not started yet. */
interface StoreServer extends LinkedServer {
  /** This is `server` again, if the node can hand its backup over to other instances; otherwise it is absent. */
  readonly handover?: HandoverServer
  /** Why the node has no thread of its own; null if it has one, or should have none. */
  readonly mainThreadReason: string | null
}

/**
 * @param thread - The option of `startStore`.
 * @throws UsageError
 */
export async function createStoreServer(thread: unknown, options: ServerOptions, log: NodeLog): Promise<StoreServer> {
  const { ephemeral, backupTo } = options
  if (!ephemeral || backupTo === null || namesOthers(options)) return createNode(thread, options, log)
  const nodeOptions = { ...options, backupTo, handoverInstance: realEnv().random(0x1_0000_0000) }
  const createServer = (): Promise<StoreServer> => createNode(thread, nodeOptions, log)
  const first = await createServer()
  const { withHandover } = await import('./handover/with-handover.ts')
  const handover = withHandover(first, createServer, nodeOptions, log)
  return { ...first, server: handover, links: handover, handover }
}

async function createNode(thread: unknown, options: ServerOptions, log: NodeLog): Promise<StoreServer> {
  const choice = chooseThread(thread, options, { memoryLimit: process.constrainedMemory(), maySync: maySync() })
  if (!choice.isThread) return inThisThread(options, log, choice.reason)
  try {
    const code = nodeWorkerCode()
    const server = await ThreadedServer.load({
      env: realEnv(),
      options,
      log,
      createThread: parts => new NodeThread({ ...parts, code })
    })
    return { server, links: server, mainThreadReason: null }
  } catch (error) {
    return inThisThread(options, log, errorText(error))
  }
}

async function inThisThread(options: ServerOptions, log: NodeLog, reason: string | null): Promise<StoreServer> {
  const obstacle = reason === null ? '' : ` (no thread has started: ${reason})`
  requireSync(`let the node have a thread, with --allow-worker and without \`thread: false\`${obstacle}`)
  const { createKvServer } = await import('./kv-server.ts')
  const server = createKvServer(options, log)
  return { server, links: linksInMemory(server), mainThreadReason: reason }
}

/** What the default depends on, besides the options. */
interface Surroundings {
  /** The memory limit of the container or service; 0 for none. */
  readonly memoryLimit: number
  /** Whether the thread of the application may flush files to the disk. */
  readonly maySync: boolean
}

/** `reason` says why a node that should have a thread gets none. It is null if no thread was wanted. */
type ThreadChoice = { readonly isThread: true } | { readonly isThread: false; readonly reason: string | null }

/**
 * Decides whether the node gets a worker thread. By default it does if there are other nodes, which a busy application
 * would otherwise hold up. A single node stays in the application's thread, where reads are faster, unless that thread
 * is not permitted to sync files.
 * @throws UsageError if `thread` is not a boolean
 */
export function chooseThread(
  thread: unknown,
  options: NamingOptions,
  { memoryLimit, maySync }: Surroundings
): ThreadChoice {
  if (thread !== undefined && typeof thread !== 'boolean') throw new UsageError('`thread` must be true or false')
  if (thread ?? !maySync) return { isThread: true }
  if (thread === false || !namesOthers(options)) return { isThread: false, reason: null }
  if (memoryLimit > 0 && memoryLimit < memoryLimitMin)
    return { isThread: false, reason: 'the process is limited to less than 320 MiB of memory' }
  return { isThread: true }
}
