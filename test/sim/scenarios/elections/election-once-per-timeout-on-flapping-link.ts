// A follower whose link to the leader breaks repeatedly campaigns at most once per election timeout.
import { defaultConfig } from '../../../../lib/raft/config.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

const resetMs = 50
const lastsMs = 6_000

/**
 * One follower is told every 50 ms that its link to the leader has closed, which the transport itself
 * would not do so often.
 */
export async function scenario(): Promise<void> {
  // The next heartbeat takes longer than the campaign that a closed link triggers.
  const scene = new Scenario({ seed: 72, nodes: 3, delayMsMin: 20, delayMsMax: 25 })
  const leader = await scene.elect()
  await scene.awaitConvergence()
  const { term } = leader.node!.raft.status
  const [follower] = scene.others(leader)
  const rounds = new Set<number>()
  scene.onSent = ({ from, message }) => {
    if (from === follower!.key && message.kind === 'vote' && message.pre) rounds.add(message.campaignNumber)
  }
  for (let passed = 0; passed < lastsMs; passed += resetMs) {
    follower!.node!.raft.step({ kind: 'link-closed', peer: leader.key }, follower!.env!.now())
    scene.beginRead(follower!) // a turn, which looks at the new time of the election
    await scene.pass(resetMs)
  }
  check(rounds.size > 1, 'IX1', () => `it has campaigned ${rounds.size} times`)
  const most = Math.ceil(lastsMs / defaultConfig.electionTimeoutMsMin) + 1
  check(rounds.size <= most, 'IL2', () => `it campaigns ${rounds.size} times in ${lastsMs} ms`)
  check(leader.node!.raft.status.term === term, 'IL2', () => 'a healthy leader was replaced')
}
