// A platform deploys, scales and disturbs clusters, with other seeds each day.
import { t } from 'tap'
import { dailySeeds } from '../helpers/daily.ts'
import { runPlatform } from '../helpers/sim/platform/platform.ts'
import { drawCase } from '../helpers/sim/platform/steps.ts'

for (const seed of dailySeeds(25)) {
  t.test(`npm run deploys -- --seeds 1 --seed ${seed}`, async t => {
    const { violation } = await runPlatform(drawCase(seed, 3))
    t.equal(violation?.message, undefined)
  })
}
