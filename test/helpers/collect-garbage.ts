// Collects garbage on demand, for tests of what keeps an object alive.
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as () => void

/** Number of these objects that something still refers to. A `WeakRef` keeps its target until the end of the turn. */
export async function countReachable(refs: readonly WeakRef<object>[]): Promise<number> {
  await new Promise(resolve => setImmediate(resolve))
  collect()
  return refs.filter(ref => ref.deref() !== undefined).length
}

/** Size of all buffers that something still refers to. */
export function reachableBufferBytes(): number {
  // The second collection waits until the buffers of the first one are freed.
  collect()
  collect()
  return process.memoryUsage().arrayBuffers
}
