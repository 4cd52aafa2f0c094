// A leader of a defined machine follows a sequential model through faults and limits, and finishes all work after them.
import { t } from 'tap'
import { reportCases } from '../tools/runner/property-cases.ts'
import { Draws } from './model/draws.ts'
import { ModelRun } from './model/model-run.ts'

const runs = Number(process.env['FC_RUNS'] ?? 64)
const firstSeed = Number(process.env['FC_SEED'] ?? 1)
t.setTimeout(600_000 + runs * 1_000)

t.test('a leader gives true results and fates, and runs all tasks and live queries once faults have ended', async t => {
  const reached = new Set<string>()
  for (let seed = firstSeed; seed < firstSeed + runs; seed++) {
    const draws = new Draws(seed)
    try {
      new ModelRun(draws).check()
    } catch (error) {
      return void t.error(error, `FC_SEED=${seed} begins with this run, which has: ${[...draws.faults].join(', ')}`)
    }
    for (const situation of draws.reached) reached.add(situation)
  }
  t.strictSame([...reached].sort(), [
    'a cancelled call',
    'a read error',
    'a refusal for lack of space',
    'a refused request that has taken effect',
    'a repeated effect',
    'a request with several records',
    'an interrupted read',
    'an outdated outcome',
    'the limit of credit',
    'the limit of unapplied bytes'
  ])
  reportCases(t, runs)
})
