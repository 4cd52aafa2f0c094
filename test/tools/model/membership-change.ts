// The rules of configuration changes: joint consensus, one change at a time (thesis 4.3).
import { isSame } from './membership.ts'
import { propose } from './replication.ts'
import type { Next, State } from './state.ts'

/**
 * Begins a change to these voters and learners. It can swap them: learners get the vote and voters lose it in one joint
 * configuration. Who is in neither list is removed.
 */
export function beginChange(state: State, name: string, voters: readonly string[], learners: readonly string[]): Next {
  const { log } = state.nodes[name]!
  const now = log.membership
  const isKnown = (voter: string): boolean => now.voters.includes(voter) || now.learners.includes(voter)
  if (!mayPropose(state, name) || voters.length === 0 || !voters.every(isKnown)) return undefined
  if (now.outgoing.length > 0 && state.planted !== 'changes-again-before-the-commit') return undefined
  const isJoint = !isSame(voters, now.voters) && state.planted !== 'changes-voters-at-once'
  return propose(state, name, log.end.index + 1, { voters, outgoing: isJoint ? now.voters : [], learners })
}

/** Leaves the joint configuration, also one of an earlier leader. */
export function finishChange(state: State, name: string): Next {
  const { log } = state.nodes[name]!
  const { voters, outgoing, learners } = log.membership
  if (!mayPropose(state, name) || outgoing.length === 0) return undefined
  return propose(state, name, log.end.index + 1, { voters, outgoing: [], learners })
}

/** The leader has committed an entry of its term, and the configuration before. */
function mayPropose({ nodes, planted }: State, name: string): boolean {
  const { log, commit, term } = nodes[name]!
  if (log.termAt(commit) !== term) return false
  return log.membershipIndex <= commit || planted === 'changes-again-before-the-commit'
}
