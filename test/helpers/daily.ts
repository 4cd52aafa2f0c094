// What differs between runs of the tests. The day decides which long jobs are due, and the commit decides the seeds, so
// a commit has the same random cases on every day. `DAY=N` and `TEST_SEED=N` choose others.
import { spawnSync } from 'node:child_process'

const dayMs = 86_400_000
/** A thousand times the seed of a run still fits into 32 bits. */
const runSeeds = 1_000_000

/** Days since 1970 in UTC. */
export const day = numberIn('DAY') ?? Math.floor(Date.now() / dayMs)

export const runSeed = numberIn('TEST_SEED') ?? seedOfCommit()

/** Returns seeds that belong to this run's seed alone. A test names the seed in its failure. */
export function freshSeeds(count: number): number[] {
  return Array.from({ length: count }, (_, at) => runSeed * count + at)
}

function numberIn(variable: string): number | undefined {
  const text = process.env[variable]
  if (text === undefined) return undefined
  if (!/^\d{1,6}$/.test(text)) throw new Error(`${variable} must be a number of at most six digits, not '${text}'`)
  return Number(text)
}

/** Sources without Git have the seed 1. */
function seedOfCommit(): number {
  const { status, stdout } = spawnSync('git', ['rev-parse', 'HEAD'], { encoding: 'utf8' })
  return status === 0 ? Number.parseInt(stdout.slice(0, 8), 16) % runSeeds : 1
}
