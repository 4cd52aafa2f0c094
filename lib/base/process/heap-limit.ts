// How much long-lived data the heap of this thread can hold.
import { getHeapStatistics } from 'node:v8'

const flagPattern = /--max[-_]old[-_]space[-_]size=(\d+)/g
const mebibyte = 1_048_576
/** V8 chooses about this much for the young generation, unless the whole heap is so large that it does not matter. */
const youngGenerationBytes = 48 * mebibyte

/**
 * Returns the limit of the old generation. V8 reports only its sum with that of the young one, which in some versions
 * can be most of a heap that `--max-old-space-size` has made small.
 */
export function oldGenerationBytesMax(
  flags = `${process.env['NODE_OPTIONS'] ?? ''} ${process.execArgv.join(' ')}`,
  heapBytesMax = getHeapStatistics().heap_size_limit
): number {
  const mebibytes = Number([...flags.matchAll(flagPattern)].at(-1)?.[1])
  return mebibytes > 0 ? mebibytes * mebibyte : Math.max(heapBytesMax - youngGenerationBytes, heapBytesMax * 0.8)
}
