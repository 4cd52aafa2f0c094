// `maxStaleness` holds at a follower whose appends wait behind bulk data.
import { t } from 'tap'
import { freshSeeds } from '../helpers/seeds.ts'
import { staleBesideImport } from '../tools/scoreboard/scenarios/staleness.ts'
import { farMs } from '../tools/scoreboard/testbed/regions.ts'

for (const place of ['B', 'b'] as const) {
  void t.test(`${place === 'B' ? 'a client' : 'an embedded store'} gets no answer that is too old`, async t => {
    const figures = await staleBesideImport(place)(freshSeeds(1)[0]!)
    const { value, ideal } = figures['oldest missed write, ms']!
    t.ok(value <= ideal! + farMs, `a read has missed a write of ${value} ms ago`)
    t.ok(figures['longest read before, round trips']!.value < 0.5, 'a calm follower answers itself')
    t.equal(figures['failures']!.value, 0)
  })
}
