// The rest that background work, such as the build of an index, takes so that it leaves time for clients' calls.

/** The work goes on when the event loop has been idle for this many times as long as the work has taken. */
const idleFactor = 1.5
/** Queries and unique writes wait for a build, so without idle time it still goes on after this many times as long. */
const busyFactor = 7

/** The rest ends after `idleMs` of idle time, or after `ms` in all, which is at most `msMax`. */
export function backgroundRestOf(workMs: number, msMax: number): { readonly idleMs: number; readonly ms: number } {
  return { idleMs: idleFactor * workMs, ms: Math.min(busyFactor * workMs, msMax) }
}
