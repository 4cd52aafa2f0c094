// Collections under faults, with seeds of the commit. SIM_SCALE multiplies their number, and SIM_SEED names the first.
import { t } from 'tap'
import { freshSeeds } from '../../helpers/seeds.ts'
import type { Tally } from './context.ts'
import { runCollectionSeed } from './workload.ts'

const scale = Number(process.env['SIM_SCALE'] ?? 1)
const firstSeed = process.env['SIM_SEED']
t.setTimeout(600_000 + scale * 120_000)
// The records have objects in indexed fields on purpose, of which each client warns.
t.capture(process, 'emitWarning')

/** Any three consecutive seeds reach these. */
const commonFeatures = [
  'page',
  'page after a cursor',
  'list',
  'count',
  'query of the past',
  'query during a build or drop',
  'query fails with PERMISSION_DENIED',
  'transaction commits',
  'live list changes',
  'live query is current in the end',
  'call fails with not-unique',
  'step takes a revision',
  'record expires',
  'index passes the check on a replica'
]

/** The faults of a seed may prevent these. If a change of the code makes the fixed seeds miss one, choose others. */
const rarerFeatures = [
  'get',
  'oneOf',
  'filter',
  'offset',
  'total',
  'sum',
  'groups',
  'after',
  'page before a cursor',
  'page ends early',
  'live groups changes',
  'query meets duplicates',
  'query meets oversized',
  'transaction conflicts',
  'call fails with oversized-record',
  'call fails with QUOTA_EXCEEDED',
  'index after an upgrade',
  'drop',
  'rebuild',
  'undone transaction',
  'erasure',
  'snapshot',
  'corruption',
  'crash'
]
const fixedSeeds = [301, 302]

const tally: Tally = new Map()
const missing = (features: readonly string[]): string[] => features.filter(feature => !tally.get(feature))

t.test('each query of the fresh seeds returns what a scan would', async t => {
  const seeds = freshSeeds(3 * scale).map((seed, at) => (firstSeed === undefined ? seed : Number(firstSeed) + at))
  for (const seed of seeds) t.equal((await runCollectionSeed(seed, tally)).violation, null, `SIM_SEED=${seed}`)
  t.same(missing(commonFeatures), [])
})

t.test('together with fixed seeds, they reach all features', async t => {
  for (const seed of fixedSeeds) t.equal((await runCollectionSeed(seed, tally)).violation, null)
  t.same(missing(rarerFeatures), [])
  t.comment(JSON.stringify(Object.fromEntries(tally)))
})
