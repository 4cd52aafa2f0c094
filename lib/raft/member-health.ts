// The health of the members as their leader sees it. Every decision about votes and every report uses this one view.
import type { MemberHealth } from './interface.ts'
import type { RaftState } from './state.ts'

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
