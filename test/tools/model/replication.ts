// The rules of the log: how it grows, and when entries are committed (paper 5.3 and 5.4.2).
import { type Log, type Membership } from './log.ts'
import { hasQuorum } from './membership.ts'
import { changeNode, changeTerm, leadershipOf, type Next, type Node, nobody, promise, type State } from './state.ts'

/** A leader appends entries up to `index`. The last one can be a configuration. */
export function propose(state: State, name: string, index: number, membership?: Membership): Next {
  const { role, term, log } = state.nodes[name]!
  if (role !== 'leader' || index <= log.end.index) return undefined
  const longer = log.extended(term, index, membership)
  return changeTerm(changeNode(state, name, { log: longer }), term, { log: longer })
}

/**
 * Takes the entries after `previous` up to `last` from the leader of `term`, if the logs agree at `previous`. Only a
 * conflict truncates the log. `commit`: what the leader had committed when it sent them.
 */
export function follow(
  state: State,
  name: string,
  term: number,
  previous: number,
  last: number,
  commit = leadershipOf(state, term).commit
): Next {
  const node = state.nodes[name]!
  const { leaders, log, acknowledged } = leadershipOf(state, term)
  if (term < node.term || leaders.every(leader => leader === name)) return undefined
  if (previous > last || last > log.end.index) return undefined
  if (!node.log.holds({ term: log.termAt(previous), index: previous })) return undefined
  const vote = term > node.term ? nobody : node.vote
  const change = { term, vote, role: 'follower', ...withEntries(node, log.upTo(last)) } as const
  if (node.corruption === null) return changeNode(state, name, change)
  const since = node.corruption.since ?? commit
  const isWhole = log.termAt(last) === term && last >= Math.max(since, commit)
  const isSooner = isWhole && last < (node.corruption.until?.index ?? Infinity)
  const until = isSooner ? { term, index: last } : node.corruption.until
  const next = changeNode(state, name, { ...change, corruption: { ...node.corruption, since, until } })
  return node.corruption.since === null
    ? changeTerm(next, term, { acknowledged: { ...acknowledged, [name]: 0 } })
    : next
}

function withEntries(node: Node, entries: Log): Pick<Node, 'log' | 'promised'> {
  const { log, promised } = node
  if (log.beginsWith(entries)) return { log, promised }
  return { log: entries, promised: { ...promised, log: promised.log.commonWith(entries) } }
}

/**
 * A repaired log is trusted first. So what a leader commits is in the trusted logs of a quorum, and
 * one of them can lead.
 */
export function acknowledge(state: State, name: string, index: number): Next {
  const { role, term, log, corruption } = state.nodes[name]!
  const leadership = leadershipOf(state, term)
  const part = log.upTo(index)
  const isRepaired = corruption !== null && corruption.until !== null && index >= corruption.until.index
  if (isRepaired && state.planted !== 'acknowledges-with-an-untrusted-log') return undefined
  if (role !== 'follower' || index > log.end.index || !leadership.log.beginsWith(part)) return undefined
  const most = Math.max(index, leadership.acknowledged[name] ?? 0)
  const next = changeTerm(state, term, { acknowledged: { ...leadership.acknowledged, [name]: most } })
  return state.planted === 'acknowledges-before-the-disk' ? promise(next, name) : promise(next, name, part)
}

/** A leader counts replicas only for an entry of its own term. All earlier entries are committed with it. */
export function commit(state: State, name: string, index: number): Next {
  const { role, term, log, commit } = state.nodes[name]!
  if (role !== 'leader' || index <= commit || index > log.end.index) return undefined
  if (log.termAt(index) !== term && state.planted !== 'commits-earlier-terms-by-counting') return undefined
  if (!isReplicated(state, name, index, true)) return undefined
  const next = changeTerm(changeNode(state, name, { commit: index }), term, { commit: index })
  return isReplicated(state, name, index, false) ? promise(next, name) : promise(next, name, log.upTo(index))
}

/** `isOwnCounted`: the leader has the entries on its own disk. */
function isReplicated(state: State, leader: string, index: number, isOwnCounted: boolean): boolean {
  const { term, log } = state.nodes[leader]!
  const { acknowledged } = leadershipOf(state, term)
  return hasQuorum(log.membership, name => {
    if (name === leader) return isOwnCounted
    if ((acknowledged[name] ?? 0) >= index) return true
    return state.planted === 'counts-former-acknowledgements' && formerHas(acknowledged, name, index)
  })
}

/** An earlier incarnation of this member has acknowledged the entries. */
function formerHas(acknowledged: Readonly<Record<string, number>>, name: string, index: number): boolean {
  const id = name.slice(0, name.indexOf('.') + 1)
  return Object.entries(acknowledged).some(([other, last]) => other.startsWith(id) && other < name && last >= index)
}

export function learnCommit(state: State, name: string, index: number): Next {
  const { role, term, log, commit } = state.nodes[name]!
  const leadership = leadershipOf(state, term)
  if (role !== 'follower' || index <= commit || index > leadership.commit || index > log.end.index) return undefined
  return leadership.log.beginsWith(log.upTo(index)) ? changeNode(state, name, { commit: index }) : undefined
}

/** A snapshot of the leader of `term`, which the node knows, replaces a log that does not have all its entries. */
export function installSnapshot(state: State, name: string, term: number, index: number): Next {
  const node = state.nodes[name]!
  const leadership = leadershipOf(state, term)
  const entries = leadership.log.upTo(index)
  if (node.role !== 'follower' || index <= node.commit || index > leadership.commit) return undefined
  if (term > node.term) return undefined
  const log = node.log.beginsWith(entries) ? node.log : entries
  const next = changeNode(state, name, { log, commit: index })
  return changeNode(next, name, {
    promised: { ...node.promised, log: node.promised.log.beginsWith(entries) ? node.promised.log : entries }
  })
}
