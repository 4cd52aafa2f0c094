// Runs a scenario of reads at the leader, a follower and a learner. Each role takes other shortcuts, and some of them
// depend on the number of voters.
import type { SimClusterOptions } from '../../../lib/sim/cluster.ts'
import type { SimNode } from '../../../lib/sim/node/sim-node.ts'
import { check } from '../../../lib/sim/oracle/violation.ts'
import { type Pending, Scenario } from './scenario.ts'

interface Reader {
  readonly role: 'leader' | 'follower' | 'learner'
  readonly voters: number
}

export const allReaders: readonly Reader[] = (['leader', 'follower', 'learner'] as const).flatMap(role =>
  [3, 5].map(voters => ({ role, voters }))
)

/** These form no quorum with their leader, so the other voters can elect a new one without them. */
export const minorityReaders = allReaders.filter(({ role, voters }) => role !== 'follower' || voters > 3)

export interface ReadSetting {
  readonly scene: Scenario
  readonly leader: SimNode
  readonly reader: SimNode
  /** The leader and the reader, which may be the same node. */
  readonly side: readonly SimNode[]
  /** The other nodes, which are all voters. */
  readonly rest: readonly SimNode[]
}

/** Each reader gets a new cluster, whose nodes have all applied the same log. */
export async function forEachReader(
  readers: readonly Reader[],
  options: Partial<SimClusterOptions> & Pick<SimClusterOptions, 'seed'>,
  run: (setting: ReadSetting) => Promise<void>
): Promise<void> {
  for (const { role, voters } of readers) {
    const scene = new Scenario({ ...options, nodes: role === 'learner' ? voters + 1 : voters })
    const leader = await scene.elect()
    await scene.awaitConvergence()
    const reader = role === 'leader' ? leader : scene.others(leader)[0]!
    if (role === 'learner') await scene.change(leader, scene.others(reader), [reader])
    await scene.awaitConvergence()
    check(reader.node!.raft.status.role === role, 'IX1', () => `${reader.id} is not a ${role}`)
    const rest = scene.others(leader, reader)
    await run({ scene, leader, reader, side: scene.others(...rest), rest }).catch((error: Error) => {
      error.message += ` (at a ${role}, with ${voters} voters)`
      throw error
    })
  }
}

/** A read may wait or fail, but a result must include the command that was acknowledged before the read began. */
export function checkFresh({ result }: Pending<string[] | Error>, acknowledged: string): void {
  if (result === null || result instanceof Error) return
  check(result.includes(acknowledged), 'IK1', () => `a read returns [${result.join()}] without '${acknowledged}'`)
}
