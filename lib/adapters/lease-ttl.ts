// The ttl of keys for libraries that allow shorter times than the cluster, and 0 for none.

const ttlMsMin = 1_000

/** Returns `ms`, or the shortest ttl of the cluster if that is longer. */
export function leaseTtl(ms: number): number {
  return Math.max(ms, ttlMsMin)
}

/** The option of a write for the time that a library passes. Without one, or with 0, the key stays. */
export function ttlOption(ms: number | null | undefined): { readonly ttl?: number } {
  return ms ? { ttl: leaseTtl(ms) } : {}
}
