// Collects garbage when the thread of the node becomes idle after a burst of requests, to give the memory back.
//
// V8 collects the old generation only when that grows. Before Node.js 24, an idle thread therefore keeps its largest
// heap: 110 MiB for 38 MiB of live objects, after 50,000 jobs. `stretto start` avoids that with flags of V8, but an
// embedded node cannot, because the flags would also change the heap of the application.
import { getHeapStatistics } from 'node:v8'
import type { Env } from '../../base/env.ts'

interface ThreadHeap {
  /** Returns the size of the heap, including the buffers that it refers to. */
  bytes(): number
  /** The time for which the thread has worked so far. */
  activeMs(): number
  collect(): Promise<unknown>
}

const intervalMs = 5_000
/** The thread counts as idle if it works for less than this share of the time. A collection then delays little. */
const idleShare = 0.1
/** A collection is worthwhile only if the heap has grown by at least this much. */
const growthBytesMin = 33_554_432
/** A larger heap is not collected, because that could pause the thread for long enough to cause an election. */
const heapBytesMax = 268_435_456

export const ownHeap: ThreadHeap = {
  bytes: () => {
    const { total_heap_size: heap, external_memory: buffers } = getHeapStatistics()
    return heap + buffers
  },
  activeMs: () => performance.eventLoopUtilization().active,
  // Without a flag, only the inspector can make V8 compact a heap. It opens no port for that.
  collect: async () => {
    const { Session } = process.getBuiltinModule('node:inspector/promises')
    const session = new Session()
    session.connect()
    await session.post('HeapProfiler.collectGarbage')
    // Node.js can deadlock if a session ends inside the callback of its own request.
    setImmediate(() => session.disconnect())
  }
}

/** Runs until the thread ends, or until a collection fails, as in a runtime without an inspector. */
export function collectWhenIdle(env: Pick<Env, 'after'>, heap: ThreadHeap): void {
  let leastBytes = heap.bytes()
  let activeMs = heap.activeMs()
  const check = async (): Promise<void> => {
    const isIdle = heap.activeMs() - activeMs < idleShare * intervalMs
    const bytes = heap.bytes()
    leastBytes = Math.min(leastBytes, bytes)
    if (isIdle && bytes - leastBytes >= growthBytesMin && bytes <= heapBytesMax) {
      await heap.collect()
      leastBytes = heap.bytes()
    }
    activeMs = heap.activeMs()
    later()
  }
  const later = (): void => void env.after(intervalMs, () => void check().catch(() => {}))
  later()
}
