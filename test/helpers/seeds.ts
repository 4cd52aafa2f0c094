// The seed of all random cases in a run of the tests. `TEST_SEED=N` chooses another one.
import { fileURLToPath } from 'node:url'
import { seedOfSources } from './source-seed.ts'

const chosen = process.env['TEST_SEED']
if (chosen !== undefined && !/^\d{1,6}$/.test(chosen)) {
  console.error(`TEST_SEED must be a number of at most six digits, not '${chosen}'`)
  process.exit(2)
}

export const runSeed = Number(chosen ?? seedOfSources(fileURLToPath(new URL('../../lib', import.meta.url))))

/** Returns seeds that belong to this run's seed alone. A test names the seed in its failure. */
export function freshSeeds(count: number): number[] {
  return Array.from({ length: count }, (_, at) => runSeed * count + at)
}
