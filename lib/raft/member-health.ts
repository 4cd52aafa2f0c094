// The health of the members as their leader sees it. Every decision about votes and every report uses this one view.
import type { RaftState } from './state.ts'
import type { MemberKey } from './types.ts'

export interface MemberHealth {
  /**
   * Milliseconds since the last reply of the member, or since this leader began to replicate to it. 0 for the leader
   * itself, Infinity for a node that is no member.
   */
  silentMs(key: MemberKey): number
  /**
   * Committed records that are missing on the member's disk. 0 for the leader itself. Infinity until the member has
   * acknowledged a record to this leader: a new leader does not know yet which members are gone.
   */
  lacks(key: MemberKey): number
  /** The member has announced that it stops, and has not started again. */
  isStopping(key: MemberKey): boolean
}

export function memberHealth(state: RaftState, now: number): MemberHealth {
  const { self, log, leaderState } = state
  return {
    silentMs: key => {
      if (key === self) return 0
      const progress = leaderState?.progress.get(key)
      if (progress === undefined) return Number.POSITIVE_INFINITY
      return now - Math.max(progress.lastContactAt, progress.trackedSince)
    },
    lacks: key => {
      if (key === self) return 0
      const match = leaderState?.progress.get(key)?.match ?? 0
      return match === 0 ? Number.POSITIVE_INFINITY : Math.max(0, log.commit - match)
    },
    isStopping: key => (key === self ? state.isStopping : leaderState?.progress.get(key)?.isStopping === true)
  }
}
