// The present Raft core beside that of release 0.10.0, which does not await the votes of slow disks.
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { build } from 'esbuild'
import fc from 'fast-check'
import { t } from 'tap'
import type { RaftCore } from '../../../lib/raft/core.ts'
import { runElection } from '../../helpers/raft/distant-election.ts'
import { RandomSchedule } from '../../helpers/raft/random-schedule.ts'
import { slowElectionPlans } from '../../helpers/raft/slow-election-plans.ts'
import { freshSeeds } from '../../helpers/seeds.ts'
import { reportCases } from '../../tools/runner/property-cases.ts'

const numRuns = Number(process.env['FC_RUNS'] ?? 200)

async function coreOf(commit: string, directory: string): Promise<typeof RaftCore> {
  const [archive, outfile] = [join(directory, 'source.tar'), join(directory, 'core.mjs')]
  execFileSync('git', ['archive', '--output', archive, commit, 'lib/base', 'lib/raft'])
  execFileSync('tar', ['-xf', archive, '-C', directory])
  await build({ entryPoints: [join(directory, 'lib/raft/core.ts')], bundle: true, format: 'esm', outfile })
  return ((await import(pathToFileURL(outfile).href)) as { RaftCore: typeof RaftCore }).RaftCore
}

const formerCore = await coreOf('b26fe305d7ec46641bdc4aaba501b8cff9b638b0', t.testdir())

t.test('both releases are safe together, with slow writes, leases and changes of the membership', async t => {
  let leaders = 0
  for (const seed of freshSeeds(numRuns)) {
    const schedule = new RandomSchedule({ count: 3 + (seed % 3), seed, formerCore, slowWrites: true, leases: true })
    try {
      schedule.run(200)
      schedule.heal()
    } catch (error) {
      return t.fail(`seed ${seed}: ${(error as Error).message}`)
    }
    leaders += schedule.cluster.checker.leaders.size
  }
  t.ok(leaders > 2 * numRuns, `${leaders} leaders were elected`)
})

t.test('an election among both releases ends although writes outlast the election timeout', async t => {
  const property = fc.property(slowElectionPlans(2_000), fc.subarray([1, 2, 3, 4, 5, 6]), (plan, notUpgraded) => {
    runElection({ ...plan, notUpgraded, formerCore })
  })
  fc.assert(property, { numRuns })
  reportCases(t, numRuns)
})
