// A voter stays out of pre-votes while it writes its vote, and after a slow write for a limited time.
import { logOrigin } from '../../../../lib/raft/types.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { SingleCore } from '../../../helpers/raft/single-core.ts'

const answersPreVote = (node: SingleCore): boolean => node.vote(2, 2, logOrigin, { pre: true }).length > 0

function writingVoter(): SingleCore {
  const node = new SingleCore()
  node.autoFlush = false
  node.vote(2, 1, logOrigin)
  return node
}

export function scenario(): void {
  for (const [writeMs, waitMs] of [
    [100, 0],
    [2_000, 2_000],
    [60_000, 6_000]
  ] as const) {
    const node = writingVoter()
    node.now = writeMs
    check(node.step({ kind: 'time' }).length === 0, 'IL20', () => 'a voter campaigns while it writes its vote')
    check(!answersPreVote(node), 'IL20', () => 'a voter answers a pre-vote while it writes its vote')
    node.flush()
    while (!answersPreVote(node) && node.now < 3 * writeMs) node.now += 100
    const ms = node.now - writeMs
    check(ms === waitMs, 'IL20', () => `a voter waits for ${ms} ms after a write of ${writeMs} ms`)
  }

  const follower = writingVoter()
  follower.append(2, 1, logOrigin, [])
  check(answersPreVote(follower), 'IL20', () => 'a voter awaits the votes of a term that has had its leader')

  const voter = writingVoter()
  voter.vote(3, 2, logOrigin)
  check(voter.core.status.term === 2, 'IL20', () => 'a voter that awaits votes ignores a term that has begun')
}
