// The invariants of the core (paper figure 3): those that hold at any time, and those between two points in one run.
// They are checked on a summary of the state, which traces and hashes use too.
import { assert } from '../base/assert.ts'
import type { Progress } from './progress.ts'
import type { RaftState } from './state.ts'
import { compareLogIds, type Index, type LogId, type MemberKey, type Role, type Term } from './types.ts'

interface PeerView {
  readonly key: MemberKey
  readonly mode: Progress['mode']
  readonly match: Index
  readonly next: Index
  readonly boot: number
}

/** A copy of the state that the safety rules use. It is small: of the log it has only the term trail. */
export interface RaftStateSummary {
  readonly self: MemberKey
  readonly role: Role
  readonly term: Term
  readonly vote: MemberKey | null
  readonly leader: MemberKey | null
  readonly logIntact: boolean
  readonly hardStateDurable: boolean
  readonly base: LogId
  readonly last: LogId
  readonly durable: Index
  readonly commit: Index
  /** The first record of each term above the base; shared with the running core, not a copy. */
  readonly starts: readonly LogId[]
  readonly membershipIndex: Index
  readonly verified: Index
  readonly round: number
  readonly acceptsProposals: boolean
  readonly peers: readonly PeerView[]
}

export function summarizeState(state: RaftState): RaftStateSummary {
  const { log, leaderState } = state
  const { base, last, starts } = log.trail
  const peers: PeerView[] = []
  if (leaderState !== null) {
    for (const [key, { mode, match, next }] of leaderState.progress) {
      peers.push({ key, mode, match, next, boot: state.boots.get(key) ?? 0 })
    }
  }
  return {
    self: state.self,
    role: state.role,
    term: state.term,
    vote: state.vote,
    leader: state.leader,
    logIntact: state.logIntact,
    hardStateDurable: state.hardStateDurable,
    base,
    last,
    durable: log.durable,
    commit: log.commit,
    starts,
    membershipIndex: state.memberships.index,
    verified: state.verified,
    round: leaderState?.readRounds.number ?? state.round,
    acceptsProposals: leaderState !== null && leaderState.transfer === null,
    peers
  }
}

/** Checks the invariants that hold at any time. A violation stops the node. */
export function checkBasic(view: RaftStateSummary): void {
  const { base, last, commit, durable, term, role } = view
  assert(base.index <= commit && commit <= last.index, 'base <= commit <= last', view)
  assert(base.index <= durable && durable <= last.index, 'base <= durable <= last', view)
  assert(last.term <= term, 'no record is of a later term than the node', view)
  assert(compareLogIds(base, last) <= 0, 'the log ends at or after its base', view)
  assert(view.verified <= last.index, 'what is verified is in the log', view)
  assert(view.membershipIndex <= last.index, 'the configuration in force is in the log', view)
  checkTrail(view)
  if (role === 'pre-candidate' || role === 'candidate') checkCampaign(view)
  assert(
    (role === 'leader') === (view.leader === view.self),
    'a node has itself as leader exactly while it leads',
    view
  )
  if (role === 'leader') checkLeader(view)
  else assert(!view.acceptsProposals && view.peers.length === 0, 'only a leader accepts and replicates', view)
}

/** Checks the invariants between two points in one run of a core; `before` is the earlier one. */
export function checkDelta(before: RaftStateSummary, after: RaftStateSummary): void {
  const both = { before, after }
  assert(after.term >= before.term, 'the term never falls', both)
  assert(after.commit >= before.commit, 'the commit index never falls', both)
  assert(after.base.index >= before.base.index, 'the base never falls', both)
  assert(after.logIntact || !before.logIntact, 'a log stays intact within a run', both)
  if (after.term > before.term) return
  assert(before.vote === null || after.vote === before.vote, 'a vote is given once in a term', both)
  assert(after.verified >= before.verified, 'what was verified in a term stays so', both)
  if (before.role !== 'leader') return
  assert(after.role !== 'candidate', 'a former leader does not campaign again in its term', both)
  if (after.role !== 'leader') return
  assert(after.last.index >= before.last.index, 'a leader only appends', both)
  assert(after.durable >= before.durable, 'a leader never truncates its log', both)
  for (let at = 0; at < after.peers.length; at++) {
    const peer = after.peers[at]!
    // The order changes only with the membership, and a search for each of many peers would be quadratic.
    const earlier =
      before.peers[at]?.key === peer.key ? before.peers[at] : before.peers.find(({ key }) => key === peer.key)
    if (earlier === undefined || earlier.boot !== peer.boot) continue
    assert(peer.match >= earlier.match, 'match falls only when the peer has restarted', both)
  }
}

/** Checks both ends of the term trail; `TermTrail.check` checks the changes between them. */
function checkTrail(view: RaftStateSummary): void {
  const { base, last, starts } = view
  const [first] = starts
  const latest = starts.at(-1) ?? base
  assert(first === undefined || (first.index > base.index && first.term >= base.term), 'terms rise along the log', view)
  assert(latest.index <= last.index && latest.term === last.term, 'the last record is of the last term', view)
}

function checkCampaign(view: RaftStateSummary): void {
  const { role, term, vote, leader, self, last, logIntact } = view
  assert(leader === null, 'a node that campaigns follows no leader', view)
  assert(logIntact, 'only a node with an intact log campaigns', view)
  assert(role !== 'candidate' || vote === self, 'a candidate has voted for itself', view)
  assert(role !== 'candidate' || last.term < term, 'no log holds a record of a term before its leader is elected', view)
}

function checkLeader(view: RaftStateSummary): void {
  assert(view.vote === view.self && view.hardStateDurable, 'a leader has its own vote on its disk', view)
  for (const { match, next, mode } of view.peers) {
    assert(match < next && next <= view.last.index + 1, 'match < next <= last + 1', view)
    assert(mode === 'probe' || next > view.base.index, 'what is sent is above the base', view)
  }
}
