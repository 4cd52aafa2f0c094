// Room within a quota that producers set aside for the groups of a queue.
//
// A job without a group never needs more keys than it was added with. A group can need four more before its job has
// made room: a ticket, `turn/`, `rate/` and `held/`. So each addition to a group requires the reserve, and a step of a
// worker that a quota has refused is repeated with its deletion. Neither additions to groups nor the locks of workers
// take the room that is left, because they restore the reserve first. Other writes below the same quota can.
import { cmp } from '../../client/txn/comparisons.ts'
import { op } from '../../client/txn/operations.ts'
import { type Step, when } from './job-moves.ts'
import { lanes, lines, reservePrefix } from './queue-keys.ts'

const reserveKeys = 8
/** Half of the reserve holds a ticket, `turn/` and a position, which contain the name of the group five times. */
const reserveValue = new Uint8Array(256)

/** Creates the reserve unless it exists. */
export function keepReserve(): Step {
  const puts = Array.from({ length: reserveKeys }, (_, at) => op.put(reservePrefix + at, reserveValue))
  return when([cmp(`${reservePrefix}0`).absent()], puts)
}

/** @param share - Promotions get half, since they would open groups until none had room to start a job. */
export function spendReserve(share = 1): Step {
  return when([], [op.deleteRange({ from: reservePrefix, to: reservePrefix + share * reserveKeys })])
}

/** Deletes the reserve if no job of a group can need it, and otherwise runs `ifNeeded`. */
export function reviewReserve(...ifNeeded: Step[]): Step {
  return when([cmp(lines).absent(), cmp(lanes.scheduled).absent()], [spendReserve()], ifNeeded)
}
