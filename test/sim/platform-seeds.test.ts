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

t.test('an instance that has taken another id starts again with it', async t => {
  const { violation, lines } = await runPlatform({
    seed: 14126,
    voters: 5,
    instances: 5,
    syncMsMax: 25,
    delayMsMax: 9,
    listsOnlyHealthy: false,
    reuseChance: 0.7,
    newSortFirst: true,
    waitForInit: false,
    losesFounder: true,
    steps: [
      { kind: 'restart', share: 0.75, swapsAddresses: true },
      { kind: 'lose-zone' },
      { kind: 'restart', share: 1, swapsAddresses: false }
    ],
    namesZones: true,
    readers: 0,
    membersMax: 6,
    isEphemeral: false
  })
  t.equal(violation?.message, undefined)
  t.match(lines.join('\n'), /so this node takes the id/, 'the case still provokes that')
})
