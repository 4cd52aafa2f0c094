// How much long-lived data the heap of this thread can hold.
import { getHeapStatistics } from 'node:v8'
import { resourceLimits } from 'node:worker_threads'

/** What a thread can find out about its heap. */
export interface HeapSettings {
  readonly flags: string
  /** The limit of both generations together. */
  readonly heapBytesMax: number
  readonly nodeMajor: number
  /** The requested limit of the young generation, which only a worker thread knows. */
  readonly youngMebibytes: number | undefined
}

const flagPattern = /--max[-_]old[-_]space[-_]size=(\d+)/g
const mebibyte = 1_048_576
/** Node 24 gives the young generation 3 bytes for every 32 of the old one. Node 26 gives it less. */
const youngShare = 3 / 35

/**
 * Returns the limit of the old generation, or somewhat less. V8 reports only its sum with that of the young one, which
 * in some versions can be most of a heap that `--max-old-space-size` has made small.
 */
export function oldGenerationBytesMax(settings: HeapSettings = ownSettings()): number {
  const { flags, heapBytesMax } = settings
  const mebibytes = Number([...flags.matchAll(flagPattern)].at(-1)?.[1])
  if (mebibytes > 0) return mebibytes * mebibyte
  return Math.max(heapBytesMax - youngMebibytesMax(settings) * mebibyte, heapBytesMax * 0.8)
}

/** V8 rounds the size up to three times a power of two. It chooses at most 48 MiB up to Node 22, and 192 since. */
function youngMebibytesMax({ heapBytesMax, nodeMajor, youngMebibytes }: HeapSettings): number {
  const requested = youngMebibytes ?? (nodeMajor <= 22 ? 48 : (heapBytesMax / mebibyte) * youngShare)
  return [48, 96].find(size => requested <= size) ?? 192
}

function ownSettings(): HeapSettings {
  return {
    flags: `${process.env['NODE_OPTIONS'] ?? ''} ${process.execArgv.join(' ')}`,
    heapBytesMax: getHeapStatistics().heap_size_limit,
    nodeMajor: Number.parseInt(process.versions.node, 10),
    youngMebibytes: resourceLimits.maxYoungGenerationSizeMb
  }
}
