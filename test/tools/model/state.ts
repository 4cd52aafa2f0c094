// The state of the model: what each node has in memory and has told others, and the facts that messages carry.
//
// There are no messages. What a message of Raft says remains true, however late, often or seldom it arrives: "I stand
// for election with this log", "you have my vote", "these are the entries of my term", "I have them on my disk". The
// model keeps these facts, and a node may act on any of them at any time.
import type { LogId } from '../../../lib/raft/types.ts'
import { Log, type Membership } from './log.ts'
import type { PlantedError } from './planted.ts'

/** In place of the name of a node: no vote. */
export const nobody = '0'

/** What a node has told others, or what they rely on: it was on the disk before. */
export interface Promised {
  readonly term: number
  readonly vote: string
  readonly log: Log
}

/** The log has lost entries that others may rely on. The node votes with regard to them, and does not campaign. */
export interface Corruption {
  /** The end of the log that the node had acknowledged. */
  readonly acknowledged: LogId
  /**
   * What a leader had committed when it first sent to the restarted node. From then on it does not count what the node
   * had acknowledged before. Null: no leader has.
   */
  readonly since: number | null
  /**
   * The log is whole up to here: an entry of a leader's own term, which follows all that earlier
   * leaders have committed.
   */
  readonly until: LogId | null
}

export interface Node {
  readonly term: number
  readonly vote: string
  readonly role: 'follower' | 'candidate' | 'leader'
  readonly log: Log
  readonly commit: number
  readonly promised: Promised
  /** Null: the node trusts its log. */
  readonly corruption: Corruption | null
}

/** A node stands for election with a log that ends at `end`. */
export interface Candidacy {
  readonly term: number
  readonly from: string
  readonly end: LogId
}

/** The facts about one term. */
export interface Leadership {
  /** One at most, or a safety rule is broken. */
  readonly leaders: readonly string[]
  readonly log: Log
  readonly commit: number
  /** Of each node, up to where it has the log of the leader on disk. */
  readonly acknowledged: Readonly<Record<string, number>>
}

export interface State {
  readonly planted: PlantedError | null
  readonly nodes: Readonly<Record<string, Node>>
  /** By `ballot`. */
  readonly candidates: ReadonlyMap<string, Candidacy>
  /** As `ballot`: the votes that nodes have had in memory since their last start. */
  readonly votesGiven: ReadonlySet<string>
  /** As `ballot`: the votes that nodes have sent. */
  readonly votesSent: ReadonlySet<string>
  readonly terms: readonly Leadership[]
}

/** The state after a step; undefined if a node may not take it. */
export type Next = State | undefined

/** Names a vote of `from` for `to`, or the candidacy of `to` with its own vote. */
export const ballot = (term: number, from: string, to = from): string => `${term} ${from} ${to}`

const noVoters: Membership = { voters: [], outgoing: [], learners: [] }
const noLeadership: Leadership = { leaders: [], log: Log.empty(noVoters), commit: 0, acknowledged: {} }

/** These voters begin with empty disks, and with the configuration that has them all. */
export function startState(planted: PlantedError | null, voters: readonly string[]): State {
  const first = Log.empty({ ...noVoters, voters })
  const state: State = {
    planted,
    nodes: {},
    candidates: new Map(),
    votesGiven: new Set(),
    votesSent: new Set(),
    terms: [noLeadership]
  }
  return voters.reduce((before, name) => withNode(before, name, first), state)
}

function withNode(state: State, name: string, log: Log): State {
  const node = { term: 0, vote: nobody, role: 'follower', log, commit: 0, corruption: null } as const
  const promised = { term: 0, vote: nobody, log }
  return { ...state, nodes: { ...state.nodes, [name]: { ...node, promised } } }
}

/** A node takes part for the first time, with an empty disk. It has no configuration until a leader sends it one. */
export function joined(state: State, name: string): State {
  return withNode(state, name, Log.empty(noVoters))
}

export function leadershipOf(state: State, term: number): Leadership {
  return state.terms[term] ?? noLeadership
}

export function changeNode(state: State, name: string, change: Partial<Node>): State {
  return { ...state, nodes: { ...state.nodes, [name]: { ...state.nodes[name]!, ...change } } }
}

export function changeTerm(state: State, term: number, change: Partial<Leadership>): State {
  const terms = [...state.terms]
  while (terms.length <= term) terms.push(noLeadership)
  terms[term] = { ...terms[term]!, ...change }
  return { ...state, terms }
}

/** A message of this node relies on its term and vote, and on its log up to `part`: they are on its disk before. */
export function promise(state: State, name: string, part?: Log): State {
  const { term, vote, promised } = state.nodes[name]!
  const log = part === undefined || promised.log.beginsWith(part) ? promised.log : part
  if (term === promised.term && vote === promised.vote && log === promised.log) return state
  return changeNode(state, name, { promised: { term, vote, log } })
}
