// Each of several overlapping read rounds needs its own replies, and gives a lease only from its own start.
import { DistantSchedule } from '../../../helpers/raft/distant-schedule.ts'

export function scenario(): void {
  for (let seed = 1; seed <= 12; seed++) new DistantSchedule(seed).run()
}
