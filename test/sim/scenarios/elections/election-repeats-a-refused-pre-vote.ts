// A lagging voter refuses a pre-vote until it has noticed the end of the leader. It cannot win with its own log, so the
// first candidate asks again instead of waiting for an election timeout.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/** How long the election may take once all voters know that the leader has gone. */
const electionMsMax = 200

export async function scenario(): Promise<void> {
  for (const nodes of [3, 5]) {
    for (const lagMs of [20, 100]) {
      for (let seed = 1; seed <= 4; seed++) {
        const ms = await measureFailover(seed, nodes, lagMs)
        check(ms < lagMs + electionMsMax, 'IL1', () => `seed ${seed}: ${nodes} nodes had no leader for ${ms} ms`)
      }
    }
  }
}

/** The leader is killed. Half of its followers lack its last entry, and its messages reach them late. */
async function measureFailover(seed: number, nodes: number, lagMs: number): Promise<number> {
  const scene = new Scenario({ seed, nodes })
  const leader = await scene.elect()
  await scene.awaitConvergence()
  const followers = scene.others(leader)
  const lagging = followers.slice(followers.length / 2)
  const { memoryNetwork } = scene.cluster
  const { delayMs } = memoryNetwork
  memoryNetwork.delayMs = (from, to, bytes) =>
    from === leader.id && lagging.some(({ id }) => id === to) ? lagMs : delayMs(from, to, bytes)
  scene.hold(({ to, message }) => message.kind === 'append' && lagging.some(({ key }) => key === to))
  await scene.write(leader)
  leader.crash('killed')
  scene.letAllPass()
  const killedAt = scene.now
  await scene.elect(followers)
  return Math.round(scene.now - killedAt)
}
