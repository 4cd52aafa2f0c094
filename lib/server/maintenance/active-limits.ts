// The limits of a node that follow its options and free disk space. All runs share them, and changes apply immediately.
import { isNearlyFull, type SpaceLevel } from '../../node/health/disk-space.ts'
import { type NodeLimits, nodeLimits } from '../../node/limits.ts'
import { memoryShare, type ServerOptions } from '../../options/options.ts'

/** Limit of the log size while the disk is nearly full. */
const logBytesScarce = 1_048_576

/** The active limits of a node. */
export class ActiveLimits {
  readonly limits: { -readonly [Name in keyof NodeLimits]: NodeLimits[Name] }
  #logBytesMax = nodeLimits.logBytesMax

  constructor(options: Pick<ServerOptions, 'memoryBytes'>) {
    // The memory for recent writes: the machine could not hold more.
    this.limits = { ...nodeLimits, flushStateBytes: memoryShare(options, nodeLimits.flushStateBytes) }
  }

  applyOptions(
    { logBytesMax, forgetAfterMs }: Pick<ServerOptions, 'logBytesMax' | 'forgetAfterMs'>,
    space: SpaceLevel
  ): void {
    this.limits.memberGoneMs = forgetAfterMs
    this.#logBytesMax = logBytesMax
    this.boundLog(space)
  }

  /** While the disk is nearly full, the log is compacted even if a follower still needs it. */
  boundLog(space: SpaceLevel): void {
    const logBytesMax = isNearlyFull(space) ? Math.min(this.#logBytesMax, logBytesScarce) : this.#logBytesMax
    this.limits.logBytesMax = logBytesMax
    // Only flushed entries can be compacted.
    this.limits.flushLogBytes = Math.min(nodeLimits.flushLogBytes, Math.ceil(logBytesMax / 4))
  }
}
