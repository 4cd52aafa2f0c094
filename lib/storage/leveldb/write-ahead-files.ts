// The names of LevelDB's write-ahead files, which hold its latest writes until it has turned them into a table.

/** Returns the numbers of the write-ahead files among these names, the oldest first. */
export function writeAheadNumbers(names: readonly string[]): number[] {
  return names
    .filter(name => /^\d+\.log$/.test(name) && name === writeAheadName(Number.parseInt(name, 10)))
    .map(name => Number.parseInt(name, 10))
    .toSorted((first, second) => first - second)
}

export function writeAheadName(number: number): string {
  return `${String(number).padStart(6, '0')}.log`
}
