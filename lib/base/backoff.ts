// Exponential backoff. Each caller counts its own failures, and adds its own jitter.

/** Returns the pause after this many earlier ones: each is twice as long as the last, up to the longest. */
export function doubledPauseMs(earlierPauses: number, firstMs: number, longestMs: number): number {
  return Math.min(longestMs, firstMs * 2 ** earlierPauses)
}
