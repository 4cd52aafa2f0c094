// A voter refuses a candidate whose log lacks an entry that the voter has acknowledged, though it does not
// know it to be committed.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { CoreCluster } from '../../../helpers/raft/raft-cluster.ts'

/**
 * The leader commits an entry with one of its two followers, and fails before it tells.
 * The other follower campaigns first.
 */
export function scenario(): void {
  const cluster = new CoreCluster({ count: 3 })
  const [one, two, three] = [cluster.member(1), cluster.member(2), cluster.member(3)]
  cluster.campaign(one)
  cluster.run(500)
  cluster.put(one)
  cluster.settle(({ to }) => to !== three.key)
  const { commit } = one.core.status
  check(commit > two.core.status.commit, 'IX1', () => 'the follower knows that the entry is committed')
  cluster.crash(one)
  cluster.onSend = ({ from, to, message }) => {
    const grants = from === two.key && to === three.key && message.kind === 'vote-reply' && message.granted
    check(!grants, 'IS5', () => `n2 votes for a log without entry ${commit}, which is committed`)
  }
  cluster.campaign(three)
  cluster.run(5_000)
  check(two.core.status.role === 'leader', 'IL1', () => 'the voter with the entry is not elected')
}
