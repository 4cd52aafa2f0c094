// The safety rules of the Raft paper (figure 3), and that a leader can be elected.
import { isUpToDate } from './elections.ts'
import type { Log } from './log.ts'
import { hasQuorum, mayCampaign } from './membership.ts'
import { trustLog } from './restarts.ts'
import type { Leadership, State } from './state.ts'

export type BrokenRule =
  | 'election safety'
  | 'log matching'
  | 'leader completeness'
  | 'state machine safety'
  | 'a leader can be elected'

/** The safety rule that the state breaks, if any. */
export function brokenRule({ nodes, terms }: State): BrokenRule | null {
  if (terms.some(({ leaders }) => leaders.length > 1)) return 'election safety'
  const all = Object.values(nodes)
  for (const [at, { log, commit }] of all.entries()) {
    for (let next = at + 1; next < all.length; next++) {
      const other = all[next]!
      const shared = log.sharedWith(other.log)
      if (shared < Math.min(commit, other.commit)) return 'state machine safety'
      if (holdsLater(log, other.log, shared) || holdsLater(other.log, log, shared)) return 'log matching'
    }
  }
  return isLeaderComplete(terms) ? null : 'leader completeness'
}

/** An entry of `log` after `shared` is in the other log too, although the logs differ before it. */
const holdsLater = (log: Log, other: Log, shared: number): boolean =>
  log.end.index > shared && log.ends.some(end => end.index > shared && other.holds(end))

/** What a leader has committed is in the log of each later one. */
const isLeaderComplete = (terms: readonly Leadership[]): boolean =>
  terms.every(
    ({ log, commit }, term) =>
      commit === 0 ||
      terms.every(
        ({ leaders, log: theirs }, later) => later <= term || leaders.length === 0 || theirs.sharedWith(log) >= commit
      )
  )

/**
 * Some node would win an election if all nodes were running and connected.
 * A repaired log that is whole is about to be trusted.
 */
export function canElect(state: State): boolean {
  const { nodes } = state
  return Object.keys(nodes).some(name => {
    const { log, corruption } = nodes[name]!
    if (!mayCampaign(state, name)) return false
    if (corruption !== null && trustLog(state, name) === undefined) return false
    return hasQuorum(log.membership, voter => voter === name || isUpToDate(log.end, nodes[voter]!))
  })
}
