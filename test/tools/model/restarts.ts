// The rules of restarts, with a whole log or a corrupt one, and of the way back from corruption.
import type { LogId } from '../../../lib/raft/types.ts'
import { isBefore, type Log } from './log.ts'
import {
  ballot,
  type Corruption,
  changeNode,
  leadershipOf,
  type Next,
  type Node,
  nobody,
  promise,
  type State
} from './state.ts'

/** What a node finds on its disk. */
export interface Disk {
  readonly term: number
  readonly vote: string
  readonly end: LogId
  readonly commit: number
  /** The log lacks entries that the node has acknowledged, or cannot prove that it has them. */
  readonly isCorrupt: boolean
}

/** After a restart a node has at least what it has promised. Only its log can lose entries, and the node notices it. */
export function restart(state: State, name: string, disk: Disk): Next {
  const node = state.nodes[name]!
  const log = disk.end.index === 0 ? node.log.upTo(0) : logThatEndsAt(state, disk.end)
  if (log === undefined || !isPossibleVote(state, name, disk) || disk.end.term > disk.term) return undefined
  if (disk.commit > Math.min(node.commit, disk.end.index) || !node.log.beginsWith(log.upTo(disk.commit)))
    return undefined
  if (node.corruption !== null && !disk.isCorrupt) return undefined
  if (!disk.isCorrupt && !log.beginsWith(node.promised.log)) return undefined
  const { term, vote, commit } = disk
  const corruption = disk.isCorrupt ? corruptionOf(node) : null
  return changeNode(withoutLostVotes(state, name, disk), name, {
    term,
    vote,
    role: 'follower',
    log,
    commit,
    corruption,
    promised: { term, vote, log }
  })
}

/** A vote that has not reached the disk is gone, so no later restart can find it there. */
function withoutLostVotes(state: State, name: string, { term, vote }: Disk): State {
  const isKept = (given: string): boolean => given.split(' ')[1] !== name || given === ballot(term, name, vote)
  return { ...state, votesGiven: new Set([...state.votesGiven].filter(isKept)) }
}

/** Each log is a part of the log of some leader. */
function logThatEndsAt(state: State, end: LogId): Log | undefined {
  return state.terms.find(({ log }) => log.holds(end))?.log.upTo(end.index)
}

function isPossibleVote({ nodes, votesGiven }: State, name: string, { term, vote }: Disk): boolean {
  const { term: termMax, promised } = nodes[name]!
  if (term < promised.term || term > termMax) return false
  if (term === promised.term && promised.vote !== nobody) return vote === promised.vote
  return vote === nobody || votesGiven.has(ballot(term, name, vote))
}

function corruptionOf({ promised, corruption }: Node): Corruption {
  const { end } = promised.log
  const acknowledged = corruption !== null && isBefore(end, corruption.acknowledged) ? corruption.acknowledged : end
  return { acknowledged, since: null, until: null }
}

/** The log has all again that the node may have acknowledged, or equals that of the leader up to there. */
export function trustLog(state: State, name: string): Next {
  const { term, log, corruption } = state.nodes[name]!
  if (corruption === null || corruption.until === null) return undefined
  const { until } = corruption
  if (!log.holds(until) && log.sharedWith(leadershipOf(state, term).log) < until.index) return undefined
  return promise(changeNode(state, name, { corruption: null }), name, log.upTo(until.index))
}
