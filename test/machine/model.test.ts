// A leader of a defined machine follows a sequential model through faults and limits, and finishes all work after them.
import { t } from 'tap'
import { freshSeeds } from '../helpers/seeds.ts'
import { reportCases } from '../tools/runner/property-cases.ts'
import { Draws } from './model/draws.ts'
import { ModelRun } from './model/model-run.ts'

const runs = Number(process.env['FC_RUNS'] ?? 64)
const runsPerTest = 8
const firstSeed = Number(process.env['FC_SEED'] ?? 1)
// The fixed seeds are known to reach each situation of the last test, and the fresh ones look for new failures.
const seeds = [...Array.from({ length: runs }, (_, at) => firstSeed + at), ...freshSeeds(2 * runsPerTest)]
t.setTimeout(600_000 + runs * 1_000)

const reached = new Set<string>()

// Small tests let `mutants:random` repeat only the runs that reach a mutant.
for (let from = 0; from < seeds.length; from += runsPerTest) {
  t.test(`a leader follows the model in the runs from seed ${seeds[from]}`, async t => {
    for (const seed of seeds.slice(from, from + runsPerTest)) {
      const draws = new Draws(seed)
      await t.resolves(new ModelRun(draws).check(), `FC_SEED=${seed}, with: ${[...draws.faults].join(', ')}`)
      for (const situation of draws.reached) reached.add(situation)
    }
  })
}

t.test('results and fates are true, and all tasks and live queries catch up, after every kind of fault', async t => {
  t.strictSame([...reached].sort(), [
    'a cancelled call',
    'a final failure',
    'a live answer at a client',
    'a read error',
    'a refusal for lack of space',
    'a refused request that has taken effect',
    'a repeated effect',
    'a request with several records',
    'a stored result',
    'an aborted call',
    'an index that is being built',
    'an interrupted read',
    'an outdated changeset',
    'an unknown fate that was applied',
    'an unknown fate that was not applied',
    'the limit of credit',
    'the limit of unapplied bytes'
  ])
  reportCases(t, seeds.length)
})
