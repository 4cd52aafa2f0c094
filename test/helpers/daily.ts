// What changes daily in a run of the tests: seeds, and whose turn it is. `DAY=N` repeats the choices of a day.

const dayMs = 86_400_000
const { DAY: chosen } = process.env
if (chosen !== undefined && !/^\d{1,6}$/.test(chosen)) throw new Error(`DAY must be a number of days, not '${chosen}'`)

/** Days since 1970 in UTC. */
export const day = chosen === undefined ? Math.floor(Date.now() / dayMs) : Number(chosen)

/** Seeds that no other day has. A test names the seed in its failure, so that it can be run again on any day. */
export function dailySeeds(count: number): number[] {
  return Array.from({ length: count }, (_, at) => day * count + at)
}
