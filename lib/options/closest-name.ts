// Finds the known name that a mistyped one most likely means, for "did you mean" hints.

/**
 * The name in `known` with the smallest edit distance to `text`; null if none is similar enough: one difference is
 * accepted for each `lettersPerError` letters.
 */
export function closestName(text: string, known: Iterable<string>, lettersPerError = 3): string | null {
  let best: string | null = null
  let least = Number.POSITIVE_INFINITY
  const plain = simplified(text)
  for (const name of known) {
    const distance = editDistance(plain, simplified(name))
    if (distance < least) {
      least = distance
      best = name
    }
  }
  return least <= Math.floor(Math.max(plain.length, 3) / lettersPerError) ? best : null
}

/** Makes `dataDir`, `data_dir` and `data-dir` equal. */
function simplified(text: string): string {
  return text
    .slice(0, 64)
    .toLowerCase()
    .replaceAll(/[-_. ]/g, '')
}

/** Optimal string alignment distance: insertions, deletions, substitutions and swaps of neighbours. */
function editDistance(a: string, b: string): number {
  let beforeLast: number[] = []
  let last = Array.from({ length: b.length + 1 }, (_, at) => at)
  for (let row = 1; row <= a.length; row++) {
    const next = [row]
    for (let column = 1; column <= b.length; column++) {
      const cost = a[row - 1] === b[column - 1] ? 0 : 1
      let least = Math.min(last[column]! + 1, next[column - 1]! + 1, last[column - 1]! + cost)
      const swapped = row > 1 && column > 1 && a[row - 1] === b[column - 2] && a[row - 2] === b[column - 1]
      if (swapped) least = Math.min(least, beforeLast[column - 2]! + 1)
      next.push(least)
    }
    beforeLast = last
    last = next
  }
  return last[b.length]!
}
