// The backup of a cluster is written by one leader after the other into an unreliable store. Each state that it
// restores is that of its record.
import { BackedUpSimCluster } from '../../../helpers/sim/restored-backups.ts'

const seeds = [1, 2]

export async function scenario(): Promise<void> {
  for (const seed of seeds) await run(seed)
}

/**
 * Leaders are cut off with writes that nobody else has, crash, and restart; the store is away until the log no longer
 * has the next records.
 */
async function run(seed: number): Promise<void> {
  const backedUp = new BackedUpSimCluster(seed)
  const { cluster, store, workload } = backedUp
  await cluster.runAsync(5_000, () => cluster.leader !== null)
  workload.start()
  store.faultChance = 0.1
  const ends = new Set<number>()
  for (let round = 0; round < 6; round++) {
    await cluster.runAsync(1_500)
    const { leader } = cluster
    const others = cluster.nodes.filter(node => node !== leader).map(({ id }) => id)
    if (leader !== null && round % 2 === 0) {
      const heal = cluster.links.cut([leader.id], others)
      await cluster.runAsync(1_500)
      heal()
    } else {
      leader?.crash('killed')
      await cluster.runAsync(500)
      leader?.start()
    }
    ends.add(await backedUp.end())
  }
  store.isAway = true
  await cluster.runAsync(4_000)
  workload.stop()
  store.isAway = false
  store.faultChance = 0
  await backedUp.awaitUploaded()
  ends.add(await backedUp.end())
  for (const end of ends) if (end > 0) await backedUp.checkRestored(end)
}
