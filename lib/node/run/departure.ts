// The orderly stop of a node: it announces the stop, waits until the cluster no longer needs it, and answers the
// requests that it has accepted.
//
// The announcement is a flag in every reply to the leader, so each new leader learns of it with the first reply. The
// leader does the rest (`health/voter-policy.ts`): it replaces the stopping voters, hands over its own leadership last,
// and releases a node once the committed configuration is the best one that it can reach without that node. A learner
// waits for its release too, because the leader may have chosen it for a vote just before the flag arrived.
//
// An ephemeral voter waits until its vote is gone, also if nobody takes it. The last voter of a cluster keeps its vote.
// It seals its log, so that no write is acknowledged after the last upload of the continuous backup has begun.
import type { Cancel, Env } from '../../base/env.ts'
import { hasQuorum, isOnlyVoter, isVoter } from '../../raft/membership.ts'
import type { Member, MemberKey } from '../../raft/types.ts'
import { unknownAgeMs } from '../health/leader-contact.ts'
import type { ReleaseAnswer } from '../health/voter-policy.ts'
import type { Node } from '../node.ts'

/** A node leaves without its release after this time, which allows for an election and a change of voters. */
const releaseMsMax = 3_500
/**
 * A voter that the cluster may still need stays for longer while a learner could take its vote. A late exit, even by
 * SIGKILL, costs less than a majority that is lost for good. Kubernetes and ECS wait 30 seconds by default.
 */
const neededMsMax = 20_000
/** A run that has just been opened gets this long to reach the other members before it gives them up. */
const connectMsMax = 1_000
/** A released node forwards requests until it has been idle for `idleMs`, but not for longer than `drainMsMax`. */
const idleMs = 25
const drainMsMax = 500

/** Calls `done` when the run may be closed, or has already ended. */
export function depart(env: Env, node: Node, done: () => void): void {
  node.voters.announceStop()
  awaitRelease(env, node, () => drain(env, node, done))
}

function awaitRelease(env: Env, node: Node, done: () => void): void {
  const { status } = node.raft
  let hasLed = false
  /** The leader whose answer is pending. */
  let asked: MemberKey | null = null
  let answer: ReleaseAnswer = 'needed'
  let isLate = false
  const { isEphemeral } = node.voters.profileOf(status.self)
  const mayGiveUp = (): boolean => isLate && (isEphemeral ? !hasVote(node) : answer === 'useful' || !canPassVote(node))
  const cancelLate = env.after(releaseMsMax, () => {
    isLate = true
    if (mayGiveUp()) end()
  })
  const isCutOff = (): boolean =>
    status.leader === null && !hasQuorum(status.membership, key => key === status.self || node.voters.isConnected(key))
  let isConnecting = node.sinceLeaderContactMs >= unknownAgeMs
  const cancelConnecting = env.after(connectMsMax, () => {
    isConnecting = false
    if (isCutOff()) end()
  })
  const released = (): void => {
    cancelLate()
    cancelConnecting()
    done()
  }
  const end = afterEachTurn(env, node, neededMsMax, released, () => {
    const { self, leader, membership } = status
    if (mayGiveUp()) return true
    hasLed ||= leader === self
    const hasNoHeirs =
      !isEphemeral &&
      !node.voters.expectsStandbys &&
      membership.voters.includes(self) &&
      membership.learners.length === 0 &&
      membership.outgoing === null
    if (hasNoHeirs && (!hasLed || membership.voters.length === 1 || (leader !== null && leader !== self))) return true
    if (leader === null) return !isConnecting && isCutOff()
    if (asked === leader) return false
    asked = leader
    node.voters.askForRelease(given => {
      if (asked !== leader) return
      asked = null
      answer = given
      if (answer === 'released') end()
    })
    return false
  })
}

/** This node has a vote, if only until a change is committed. */
function hasVote({ raft }: Node): boolean {
  const { self, membership, commit } = raft.status
  return isVoter(membership, self) || isVoter(raft.membershipAt(commit), self)
}

/** This node has a vote, if only until a change is committed, and knows of an instance that could get it. */
function canPassVote({ raft, voters }: Node): boolean {
  const { self, membership, commit } = raft.status
  return [membership, raft.membershipAt(commit)].some(configuration => {
    const heirs = configuration.outgoing === null ? configuration.learners : configuration.voters
    const isHeir = ({ key, staysLearner }: Member): boolean =>
      heirs.includes(key) && staysLearner !== true && voters.isConnected(key)
    return isVoter(configuration, self) && (voters.expectsStandbys || configuration.members.some(isHeir))
  })
}

/** Waits for the accepted requests while clients move to the new leader. Without one, they cannot be answered. */
function drain(env: Env, node: Node, done: () => void): void {
  const { self, leader, membership } = node.raft.status
  if (leader === self && isOnlyVoter(membership, self)) return seal(env, node, done)
  if (leader === null || leader === self) return done()
  let idleTimer: Cancel | null = null
  const drained = (): void => {
    idleTimer?.()
    done()
  }
  const end = afterEachTurn(env, node, drainMsMax, drained, () => {
    if (node.pendingBytes > 0 || node.waitingReads > 0) {
      idleTimer?.()
      idleTimer = null
    } else idleTimer ??= env.after(idleMs, () => end())
    return false
  })
}

/** Refuses further writes, and waits until those that were accepted are applied. */
function seal(env: Env, node: Node, done: () => void): void {
  const { status } = node.raft
  node.run.isSealed = true
  const isApplied = (): boolean => !status.needsNoop && node.pendingBytes === 0 && node.applied === status.last.index
  const deadline = env.now() + releaseMsMax
  // Applying a record causes no turn.
  const look = (): void => {
    if (node.run.hasEnded || isApplied() || env.now() >= deadline) done()
    else env.after(idleMs, look)
  }
  look()
}

/**
 * Calls `isOver` now and after each turn, since leader, members and requests change only then. Calls `done` once: when
 * `isOver` returns true, the run has ended, `ms` have passed, or the returned function is called.
 */
function afterEachTurn(env: Env, node: Node, ms: number, done: () => void, isOver: () => boolean): () => void {
  let hasEnded = false
  const end = (): void => {
    if (hasEnded) return
    hasEnded = true
    cancelDeadline()
    env.defer(done)
  }
  const cancelDeadline = env.after(ms, end)
  const look = (): void => {
    if (hasEnded) return
    if (node.run.hasEnded || isOver()) end()
    else node.afterNextTurn(look)
  }
  look()
  return end
}
