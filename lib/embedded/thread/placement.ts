// Decides whether the node of `startStore` runs in a worker thread, and finds the code for that thread.
import { existsSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { UsageError } from '../../base/usage-error.ts'
import type { ServerOptions } from '../../options/options.ts'

/**
 * The built library gets this from `base/process/installed-package.ts`. It is undefined when running from the sources.
 */
declare const ownNodeWorker: string | null | undefined

/** A node without a thread takes up to 215 MiB of a container of 256 MiB, which leaves no room for a second heap. */
const memoryLimitMin = 335_544_320

/** What the default depends on, besides the options. */
interface Surroundings {
  /** The memory limit of the container or service; 0 for none. */
  readonly memoryLimit: number
  /** Whether the thread of the application may flush files to the disk. */
  readonly maySync: boolean
}

/** `reason`: why the node stays in the thread of the application although it has other nodes to protect. */
type Placement = { readonly isThread: true } | { readonly isThread: false; readonly reason: string | null }

/**
 * Chooses the thread for a node. By default, it gets a thread if other nodes depend on it. A single node keeps the
 * faster reads of the main thread, if it can run there.
 * @throws UsageError if `thread` is not a boolean
 */
export function placeNode(
  thread: unknown,
  { id, cluster, join: joined, dnsCluster }: Pick<ServerOptions, 'id' | 'cluster' | 'join' | 'dnsCluster'>,
  { memoryLimit, maySync }: Surroundings
): Placement {
  if (thread !== undefined && typeof thread !== 'boolean') throw new UsageError('`thread` must be true or false')
  if (thread ?? !maySync) return { isThread: true }
  const hasOthers = dnsCluster !== null || joined.length > 0 || [...cluster.keys()].some(each => each !== id)
  if (thread === false || !hasOthers) return { isThread: false, reason: null }
  if (memoryLimit > 0 && memoryLimit < memoryLimitMin)
    return { isThread: false, reason: 'the process is limited to less than 320 MiB of memory' }
  return { isThread: true }
}

/**
 * The program of the thread.
 * @throws if its file is not found
 */
export function nodeWorkerCode(): string {
  const file = findNodeWorker()
  const load = `process.getBuiltinModule('node:module').createRequire(${JSON.stringify(file)})`
  // Yarn PnP keeps packages in archives, which Node.js reads only after this one of the application's preloads.
  const pnp = process.versions['pnp'] === undefined ? null : createRequire(file).resolve('pnpapi')
  const setup = pnp === null ? '' : `${load}(${JSON.stringify(pnp)}).setup();`
  return `${setup}${load}(${JSON.stringify(file)})`
}

/**
 * The file of the thread. A bundler does not copy it, so a bundle uses that of the installed package, as for LevelDB.
 * @throws if there is none
 */
function findNodeWorker(): string {
  if (typeof ownNodeWorker === 'string' && existsSync(ownNodeWorker)) return ownNodeWorker
  for (const origin of [process.argv[1] ?? '', `${process.cwd()}/`]) {
    try {
      const directory = dirname(createRequire(origin).resolve('stretto/package.json'))
      const file = join(directory, 'dist/lib/server/embedded/thread/node-worker.js')
      if (existsSync(file)) return file
    } catch {
      // The next place may have it.
    }
  }
  throw new Error('the file of its thread was not found; install stretto beside this program')
}
