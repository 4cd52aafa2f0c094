// Quorums of a configuration, and who may campaign in it.
import type { Membership } from './log.ts'
import type { State } from './state.ts'

type Has = (name: string) => boolean

const hasMajority = (voters: readonly string[], has: Has): boolean => 2 * voters.filter(has).length > voters.length

/** Equal sets of members. */
export const isSame = (a: readonly string[], b: readonly string[]): boolean =>
  a === b || (a.length === b.length && a.every(name => b.includes(name)))

/** A joint configuration needs a majority of both halves. */
export function hasQuorum({ voters, outgoing }: Membership, has: Has): boolean {
  return hasMajority(voters, has) && (outgoing.length === 0 || hasMajority(outgoing, has))
}

const isVoter = ({ voters, outgoing }: Membership, name: string): boolean =>
  voters.includes(name) || outgoing.includes(name)

/**
 * A voter may campaign, and who was one while the removal is not committed, or becomes one by the log of another node:
 * only its log may be able to win.
 */
export function mayCampaign({ nodes }: State, name: string): boolean {
  const { log, commit } = nodes[name]!
  if (log.membershipIndex > commit && isVoter(log.upTo(log.membershipIndex - 1).membership, name)) return true
  return Object.values(nodes).some(({ log }) => isVoter(log.membership, name))
}
