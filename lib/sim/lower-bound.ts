// Binary search: finds a position in a list of rising values.

/** Position of the first of `count` rising values that is at least `least`; `count` if there is none. */
export function lowerBoundOf(count: number, valueOf: (index: number) => number, least: number): number {
  let low = 0
  let high = count
  while (low < high) {
    const middle = (low + high) >> 1
    if (valueOf(middle) < least) low = middle + 1
    else high = middle
  }
  return low
}
