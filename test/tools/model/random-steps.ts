// Chooses the random steps of one behaviour of the model.
import { Random } from '../../../lib/base/random.ts'
import type { Step } from './rules.ts'
import { ballot, leadershipOf, type Node, nobody, type State } from './state.ts'

/**
 * How often each kind of step is tried. What carries an election or entries on comes before what begins another one.
 */
const weights = {
  campaign: 1,
  requestVotes: 4,
  grantVote: 4,
  sendVote: 4,
  win: 4,
  enterTerm: 1,
  propose: 1,
  follow: 1,
  acknowledge: 2,
  commit: 3,
  learnCommit: 1,
  changeMembers: 3,
  installSnapshot: 1,
  restart: 1,
  trustLog: 1
}
type Kind = keyof typeof weights

/**
 * Half of the behaviours do without each of these: an error that needs few kinds of steps is found
 * sooner without the others.
 */
const optional: readonly Kind[] = ['changeMembers', 'installSnapshot', 'restart']

/** So many terms and entries after the start of the behaviour, at most. */
const termsMax = 3
const entriesMax = 6

/** A step is null if it would change nothing, or exceed the limits. */
export class RandomSteps implements Readonly<Record<Kind, (state: State, name: string, node: Node) => Step | null>> {
  readonly #random: Random
  readonly #names: readonly string[]
  readonly #wheel: readonly Kind[]
  readonly #termMax: number
  readonly #indexMax: number
  constructor(random: Random, names: readonly string[], start: State) {
    this.#random = random
    this.#names = names
    const kinds = (Object.keys(weights) as Kind[]).filter(kind => !optional.includes(kind) || random.chance(0.5))
    this.#wheel = kinds.flatMap(kind => Array.from({ length: weights[kind] }, () => kind))
    this.#termMax = start.terms.length - 1 + termsMax
    this.#indexMax = start.terms.at(-1)!.log.end.index + this.#between(1, entriesMax)
  }

  next(state: State): Step | null {
    const name = this.#pick(this.#names)
    return this[this.#pick(this.#wheel)](state, name, state.nodes[name]!)
  }

  campaign(_: State, name: string, { term }: Node): Step | null {
    return term < this.#termMax && this.#random.chance(0.5) ? ['campaign', name] : null
  }

  requestVotes({ candidates }: State, name: string, { term, role }: Node): Step | null {
    return role !== 'candidate' || candidates.has(ballot(term, name)) ? null : ['requestVotes', name]
  }

  grantVote({ candidates }: State, name: string, node: Node): Step | null {
    if (candidates.size === 0) return null
    const { term, from } = this.#pick([...candidates.values()])
    return term < node.term || (term === node.term && from === node.vote) ? null : ['grantVote', name, term, from]
  }

  sendVote({ votesSent }: State, name: string, { term, vote }: Node): Step | null {
    return vote === name || votesSent.has(ballot(term, name, vote)) ? null : ['sendVote', name]
  }

  win(_: State, name: string): Step {
    return ['win', name]
  }

  enterTerm({ nodes }: State, name: string, { term }: Node): Step | null {
    const other = nodes[this.#pick(this.#names)]!
    return other.term > term ? ['enterTerm', name, other.term] : null
  }

  propose(_: State, name: string, { role, log }: Node): Step | null {
    return role === 'leader' && log.end.index < this.#indexMax ? ['propose', name, log.end.index + 1] : null
  }

  follow({ terms }: State, name: string, node: Node): Step | null {
    const term = this.#between(node.term, terms.length - 1)
    const log = terms[term]?.log
    if (log === undefined) return null
    const shared = node.log.sharedWith(log)
    const last = this.#between(shared, log.end.index)
    const isNew = term > node.term || last > shared || node.corruption?.until === null
    return isNew ? ['follow', name, term, shared, last] : null
  }

  acknowledge(state: State, name: string, { term, log, role }: Node): Step | null {
    const leadership = leadershipOf(state, term)
    const [from, to] = [(leadership.acknowledged[name] ?? 0) + 1, log.sharedWith(leadership.log)]
    return role === 'follower' && from <= to ? ['acknowledge', name, this.#between(from, to)] : null
  }

  commit(_: State, name: string, { role, log, commit }: Node): Step | null {
    return role === 'leader' ? ['commit', name, this.#between(commit + 1, log.end.index)] : null
  }

  learnCommit(state: State, name: string, { term }: Node): Step {
    return ['learnCommit', name, leadershipOf(state, term).commit]
  }

  changeMembers(_: State, name: string, { role, log }: Node): Step | null {
    if (role !== 'leader' || log.end.index >= this.#indexMax) return null
    if (log.membership.outgoing.length > 0 && this.#random.chance(0.8)) return ['finishChange', name]
    const [voters, learners]: [string[], string[]] = [[], []]
    for (const member of this.#names) this.#pick([voters, voters, learners, []]).push(member)
    return ['beginChange', name, voters, learners]
  }

  installSnapshot({ terms }: State, name: string, { term }: Node): Step {
    const from = this.#between(0, Math.min(term, terms.length - 1))
    return ['installSnapshot', name, from, this.#between(1, terms[from]!.commit)]
  }

  /** With any term, vote and log that the node may have on its disk. */
  restart(
    state: State,
    name: string,
    { log, term: termMax, promised, corruption, commit: commitMax }: Node
  ): Step | null {
    if (this.#random.chance(0.75)) return null
    const term = this.#between(promised.term, termMax)
    const votes = this.#names.filter(to => state.votesGiven.has(ballot(term, name, to)))
    const isCorrupt = corruption !== null || this.#random.chance(0.5)
    const { end } = log.upTo(this.#between(isCorrupt ? 0 : promised.log.end.index, log.end.index))
    const commit = this.#pick([0, Math.min(commitMax, end.index)])
    return ['restart', name, { term, vote: this.#pick([nobody, ...votes]), end, commit, isCorrupt }]
  }

  trustLog(_: State, name: string, { corruption }: Node): Step | null {
    return corruption === null ? null : ['trustLog', name]
  }

  #pick<T>(list: readonly T[]): T {
    return list[this.#random.below(list.length)]!
  }

  #between(from: number, to: number): number {
    return from + this.#random.below(Math.max(1, to - from + 1))
  }
}
