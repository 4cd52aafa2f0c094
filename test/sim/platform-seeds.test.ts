// A platform deploys, scales and disturbs clusters, with other seeds for each commit.
import { t } from 'tap'
import { freshSeeds } from '../helpers/seeds.ts'
import { runPlatform } from '../helpers/sim/platform/platform.ts'
import { drawCase } from '../helpers/sim/platform/steps.ts'

for (const seed of freshSeeds(10)) {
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

t.test('a node that has just restored the backup ignores a listed node of the ended cluster', async t => {
  const { violation, lines } = await runPlatform({
    seed: 14787,
    voters: 3,
    instances: 3,
    syncMsMax: 15,
    delayMsMax: 7,
    listsOnlyHealthy: false,
    reuseChance: 0,
    newSortFirst: false,
    waitForInit: false,
    losesFounder: false,
    namesZones: false,
    readers: 0,
    isEphemeral: true,
    steps: [],
    isListed: true,
    waitsForCopy: false,
    storm: {
      generations: 0,
      stateMs: 0,
      restoreMs: 0,
      limitsWrites: false,
      events: [
        { kind: 'suspend-at-request', count: 27, ms: 31401, isUnlisted: true, afterMs: 3902 },
        { kind: 'stop', who: 'followers', afterMs: 3759 },
        { kind: 'start', count: 2, afterMs: 124 },
        { kind: 'cut-zone', ms: 8276, afterMs: 3684 },
        { kind: 'crash', who: 'leader', ms: 1796, afterMs: 1658 },
        { kind: 'start', count: 1, afterMs: 6829 },
        { kind: 'restart', who: 'followers', ms: 5042, afterMs: 3860 },
        { kind: 'stop', who: 'leader', afterMs: 2530 },
        { kind: 'lose-bucket', who: 'all', ms: 5003, afterMs: 998 }
      ]
    }
  })
  t.equal(violation?.message, undefined)
  t.match(lines.join('\n'), /restored the data of[^]*n60003 has ended/, 'the case still provokes that')
})

t.test('the first owner of a bucket keeps its lease and hands over, although its listings are refused', async t => {
  const { violation, lines } = await runPlatform({
    seed: 41555,
    voters: 3,
    instances: 1,
    syncMsMax: 40,
    delayMsMax: 10,
    listsOnlyHealthy: false,
    reuseChance: 0,
    newSortFirst: false,
    waitForInit: false,
    losesFounder: false,
    namesZones: false,
    readers: 0,
    isEphemeral: true,
    steps: [],
    isIsolated: true,
    isEmbedded: true,
    isEncrypted: true,
    waitsForCopy: true,
    traffic: {
      pauseMsMax: 1446,
      hasBackgroundWork: false,
      switches: [
        {
          kind: 'lost-permission',
          part: 'listings',
          ms: 6803
        }
      ]
    }
  })
  t.equal(violation?.message, undefined)
  t.match(lines.join('\n'), /hands the backup over/, 'the case still provokes that')
})

t.test('an unlisted learner with expired credentials finds an unlisted relay, and so learns of its end', async t => {
  const { violation, lines } = await runPlatform({
    seed: 212604,
    voters: 3,
    instances: 1,
    syncMsMax: 21,
    delayMsMax: 4,
    listsOnlyHealthy: false,
    reuseChance: 0.7,
    newSortFirst: false,
    waitForInit: false,
    losesFounder: false,
    namesZones: false,
    readers: 0,
    isEphemeral: true,
    steps: [],
    isEmbedded: false,
    isListed: true,
    waitsForCopy: false,
    storm: {
      generations: 0,
      stateMs: 0,
      restoreMs: 0,
      limitsWrites: false,
      leavesAddressDead: false,
      events: [
        { kind: 'start', count: 1, afterMs: 580 },
        { kind: 'cut-zone', ms: 2106, afterMs: 416 },
        { kind: 'cut-zone', ms: 29672, afterMs: 2475 },
        { kind: 'kill', who: 'leader', afterMs: 3382 },
        { kind: 'start', count: 2, defect: 'credentials', afterMs: 6234 },
        { kind: 'suspend', who: 'one', ms: 4304, isUnlisted: true, afterMs: 3914 },
        { kind: 'kill', who: 'leader', afterMs: 161 },
        { kind: 'start', count: 1, afterMs: 227 },
        { kind: 'expire-credentials', who: 'all', afterMs: 10016 }
      ]
    },
    isEncrypted: true
  })
  t.equal(violation?.message, undefined)
  t.match(lines.join('\n'), /n33652: this node uses .* through the node at n38137/, 'the case still provokes that')
})
