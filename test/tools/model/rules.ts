// All steps that a node can take in the model, as data: the name of a rule and its arguments.
import { campaign, enterTerm, grantVote, requestVotes, sendVote, win } from './elections.ts'
import { beginChange, finishChange } from './membership-change.ts'
import { acknowledge, commit, follow, installSnapshot, learnCommit, propose } from './replication.ts'
import { restart, trustLog } from './restarts.ts'
import type { Next, State } from './state.ts'

const rules = {
  campaign,
  requestVotes,
  grantVote,
  sendVote,
  win,
  enterTerm,
  propose,
  follow,
  acknowledge,
  commit,
  learnCommit,
  installSnapshot,
  beginChange,
  finishChange,
  restart,
  trustLog
}

type Rules = typeof rules
type ArgumentsOf<R> = R extends (state: State, ...args: infer A) => Next ? A : never
/** The name of the rule, the node, and further arguments of the rule. */
export type Step = { [Name in keyof Rules]: readonly [Name, ...ArgumentsOf<Rules[Name]>] }[keyof Rules]

/** The state after the step; undefined if the rule does not allow it. */
export function take(state: State, [name, ...args]: Step): Next {
  return (rules[name] as (state: State, ...args: readonly unknown[]) => Next)(state, ...args)
}

export function formatStep([name, node, ...args]: Step): string {
  return `${node}: ${[name, ...args.map(arg => (typeof arg === 'string' ? arg : JSON.stringify(arg)))].join(' ')}`
}
