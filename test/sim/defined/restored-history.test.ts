// After a restore or a recovery, each position of the old cluster continues exactly, or is COMPACTED.
import { t } from 'tap'
import { hasCode } from '../../../lib/base/errors/errors.ts'
import type { ChangeBatch } from '../../../lib/machine/machine.ts'
import { MachineRelease } from '../../../lib/machine/run/release.ts'
import { freshSeeds } from '../../helpers/seeds.ts'
import { beginWith, copyState } from '../../helpers/sim/copied-state.ts'
import { onTestbed, type Testbed } from '../../tools/scoreboard/testbed/testbed.ts'
import { bankWith, Mirror } from './mirrored-bank.ts'

const bank = bankWith('1d')

async function connect(testbed: Testbed) {
  const { call, query, changes } = await testbed.connectMachine<typeof bank>()
  const { random } = testbed
  return {
    scan: async () => new Map(await query.scan()),
    /** Returns when the timers of the transfers have run too. */
    async transfer(count: number): Promise<void> {
      for (let at = 0; at < count; at++) {
        await call.transfer([random.below(5), random.below(5)], { timeout: '30s' })
        await testbed.sleep(random.below(150))
      }
      await testbed.sleep(1_000)
    },
    async batchesAfter(after: string | undefined): Promise<ChangeBatch[]> {
      const batches: ChangeBatch[] = []
      for await (const batch of changes({ after, follow: false })) batches.push(batch)
      return batches
    }
  }
}

function mirrorOf(batches: readonly ChangeBatch[]): Mirror['rows'] {
  const mirror = new Mirror()
  for (const batch of batches) mirror.apply(batch)
  return mirror.rows
}

for (const [seed, way] of freshSeeds(4).map((seed, at) => [seed, at % 2 === 0 ? 'restore' : 'recovery'] as const))
  t.test(`mirrors equal a scan after a ${way} that has lost runs: seed ${seed}`, t =>
    onTestbed({}, async testbed => {
      const { cluster, random } = await testbed.start(new MachineRelease(bank))
      const old = await connect(testbed)
      await old.transfer(1)
      const seen = await old.batchesAfter(undefined)
      const follow = async (transfers: number): Promise<number> => {
        await old.transfer(transfers)
        return seen.push(...(await old.batchesAfter(seen.at(-1)!.position)))
      }
      await follow(1 + random.below(5))
      const { leader } = testbed
      leader.crash('killed')
      leader.start()
      const kept = await follow(1 + random.below(5))

      // A backup is a copy from before the lost runs. A survivor is cut off from them, and is copied afterwards.
      const source = cluster.nodes[random.below(3)]!
      const others = cluster.nodes.filter(node => node !== source).map(({ id }) => id)
      const backup = way === 'restore' ? await copyState(source) : null
      const cuts = backup ? [] : [cluster.links.cut([source.id], others), cluster.links.cut(others, [source.id])]
      const all = await follow(1 + random.below(5))
      const state = backup ?? (await copyState(source))
      for (const lift of cuts) lift()
      for (const node of cluster.nodes) beginWith(node, state)
      for (const node of cluster.nodes) node.start()
      await testbed.until(() => cluster.leader !== null)

      // The new cluster uses the numbers of all lost batches again.
      const renewed = await connect(testbed)
      await renewed.transfer(2 * (all - kept))
      const rows = await renewed.scan()
      for (const [at, { position }] of seen.entries()) {
        const continued = await renewed.batchesAfter(position).then(
          batches => mirrorOf([...seen.slice(0, at + 1), ...batches]),
          error => (hasCode(error, 'COMPACTED') ? 'COMPACTED' : Promise.reject(error))
        )
        t.strictSame(continued, at < kept ? rows : 'COMPACTED', `position ${at + 1} of ${all}`)
      }
      t.ok(all > kept)
      t.strictSame(mirrorOf(await renewed.batchesAfter(undefined)), rows)
      return {}
    })(seed)
  )
