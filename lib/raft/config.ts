// Timeouts and limits of the core, checked against each other.
import { assert } from '../base/assert.ts'

/** `leaseMs` where leases are on: a leader renews its lease with each heartbeat, and one of them may be lost. */
export const leaseMsDefault = 300

/**
 * The share of a lease that a leader uses. It allows the leader's clock to run at 0.9 times the true rate while those
 * of the voters run at 1.1 times.
 */
export const usableLeasePart = 0.8

/** A learner that takes batches hears from its leader only once in this many heartbeat intervals. */
export const batchHeartbeats = 3

export const defaultConfig = {
  /** The longest time between two messages from a leader to a peer. */
  heartbeatMs: 100,
  /** A follower without contact to a leader campaigns after a random time between these two (paper 5.2). */
  electionTimeoutMsMin: 600,
  electionTimeoutMsMax: 1200,
  /** After the leader has closed its connection, a pre-vote begins within this time. */
  hintMsMax: 15,
  /** A candidate that was refused only by other candidates retries after a random time between these two. */
  voteRetryMsMin: 10,
  voteRetryMsMax: 40,
  /** How often a pre-candidate yields until it next knows a leader. Each time can cost an election timeout. */
  yieldsMax: 1,
  /** A read round that takes longer than this goes to all voters, and the next round no longer waits for it. */
  readSpreadMs: 10,
  /** Maximum number of overlapping read rounds. It is enough for a round trip of `electionTimeoutMsMax`. */
  readRoundsMax: 128,
  /** How long a new commit index waits for an append with entries before it is sent in an empty one. */
  commitNoticeMs: 2,
  /** Maximum number of reads that wait for a leader or for a read round. */
  readsWaitingMax: 65_536,
  /** A learner that lags by more records than this is not promoted to voter. */
  promotionLackMax: 1_000,
  /**
   * How long a voter grants no vote after each reply to a leader. While a quorum is bound by that promise, the leader
   * answers lease reads without a round. 0 disables leases.
   */
  leaseMs: 0
}

export type RaftConfig = Readonly<typeof defaultConfig>

/** Returns why the configuration is invalid; null when it is valid. */
export function validateConfig(config: RaftConfig): string | null {
  for (const [name, value] of Object.entries(config) as [string, unknown][]) {
    if (typeof value === 'boolean') continue
    if (typeof value !== 'number' || !Number.isFinite(value) || value < 0) return `${name} must be a number, 0 or more`
  }
  if (config.heartbeatMs < 1) return 'heartbeatMs must be at least 1'
  if (config.electionTimeoutMsMin < 3 * config.heartbeatMs) return 'electionTimeoutMsMin must be 3 heartbeats or more'
  if (config.electionTimeoutMsMax < 1.5 * config.electionTimeoutMsMin) {
    return 'electionTimeoutMsMax must be 1.5 times electionTimeoutMsMin or more, or votes are split again and again'
  }
  if (config.hintMsMax >= config.electionTimeoutMsMin) return 'hintMsMax must be below electionTimeoutMsMin'
  if (config.voteRetryMsMax < config.voteRetryMsMin) return 'voteRetryMsMax must not be below voteRetryMsMin'
  if (config.voteRetryMsMax >= config.electionTimeoutMsMin) return 'voteRetryMsMax must be below electionTimeoutMsMin'
  if (config.readSpreadMs >= config.heartbeatMs) return 'readSpreadMs must be below heartbeatMs'
  if (config.commitNoticeMs >= config.heartbeatMs) return 'commitNoticeMs must be below heartbeatMs'
  if (config.leaseMs > config.electionTimeoutMsMin) return 'leaseMs must not be above electionTimeoutMsMin'
  if (config.readsWaitingMax < 1) return 'readsWaitingMax must be at least 1'
  return null
}

export function assertConfig(config: RaftConfig): void {
  assert(validateConfig(config) === null, 'the configuration of the core is sound', config)
}
