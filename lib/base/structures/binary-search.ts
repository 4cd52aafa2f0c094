// Binary search in any sorted sequence.

/**
 * The first of `count` positions for which `isBefore` is false; `count` if there is none. `isBefore` must be true up to
 * some position and false from there on.
 */
export function partitionPoint(count: number, isBefore: (at: number) => boolean): number {
  let low = 0
  let high = count
  while (low < high) {
    const middle = (low + high) >>> 1
    if (isBefore(middle)) low = middle + 1
    else high = middle
  }
  return low
}
