// Sets how much garbage V8 may keep in the old generation of a node.
//
// V8 starts a major collection when the heap and its external byte arrays have grown by a share of the heap.
// The heap of a node is small and values pass through it by the MiB, so V8 would mark the whole heap several
// times a second for nothing. When many keys are written quickly, V8 would instead let a large heap grow fourfold.
import { getHeapStatistics, setFlagsFromString } from 'node:v8'

/** Garbage allowed between two major collections, in bytes. */
const garbageBytesMax = 67_108_864
/** That limit is also at most this fraction of the memory that the container or service may use. */
const garbageDivisor = 16
/** A large heap may grow by this share, so that the work of marking it stays proportional to the garbage. */
const percentMin = 50
/** The share of a small heap is too much once that has grown, which takes a node that catches up a few seconds. */
const pollIntervalMs = 1_000

/** For long-running processes: adjusts the growth limit to the heap once a second. */
export function tuneHeap(): void {
  const limit = process.constrainedMemory()
  setGrowth(limit)
  setInterval(() => setGrowth(limit), pollIntervalMs).unref()
}

/** Takes effect with the next collection. */
function setGrowth(limit: number): void {
  setFlagsFromString(`--heap-growing-percent=${growthPercent(getHeapStatistics().used_heap_size, limit)}`)
}

/**
 * Allowed growth of a heap of `usedBytes` before a collection, in percent; 0 leaves it to V8. `limit`: the memory of
 * the container or service; 0 or a huge number for none.
 */
export function growthPercent(usedBytes: number, limit: number): number {
  const isTight = limit > 0 && limit <= garbageBytesMax * garbageDivisor
  const garbageBytes = isTight ? limit / garbageDivisor : garbageBytesMax
  const percent = Math.floor((100 * garbageBytes) / usedBytes)
  if (percent >= percentMin) return percent
  // With little memory, V8 chooses a small share itself.
  return isTight ? 0 : percentMin
}
