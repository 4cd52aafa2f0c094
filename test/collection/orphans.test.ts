// Checks `deleteWith` under faults, with a fixed seed and a fresh one. SIM_SCALE multiplies the fresh ones.
import t from 'tap'
import { freshSeeds } from '../helpers/seeds.ts'
import { reportCases } from '../tools/runner/property-cases.ts'
import { checkOrphanProperty } from './orphan-property.ts'

void t.test('no revision has an orphan if all writers read the parent', async t => {
  const features = new Set<string>()
  let revisions = 0
  for (const seed of [1, ...freshSeeds(Number(process.env['SIM_SCALE'] ?? 1))])
    await t.resolves(async () => (revisions += await checkOrphanProperty(seed, features)), `seed ${seed}`)
  t.strictSame([...features].sort(), ['abort', 'crash', 'failover', 'pipelined commit', 'reused key', 'stall', 'steps'])
  reportCases(t, revisions)
})
