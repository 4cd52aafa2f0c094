// Room within a quota that producers set aside for workers.
//
// A job without a group never needs more keys than it was added with. A group can need four more before its job has
// made room: a ticket, `turn/`, `rate/` and `held/`. So each addition to a group requires the reserve, and a worker
// that a quota refuses deletes it. Producers of groups cannot take that room: they must restore the reserve first.
import { cmp } from '../txn/comparisons.ts'
import { op } from '../txn/operations.ts'
import { type Step, when } from './job-moves.ts'
import { lanes, lines, reservePrefix } from './queue-keys.ts'

/** Four for a group, and as many for the locks of workers, which also wait for room. */
const reserveKeys = 8
/** With the key, this is as much as the keys of a group need besides its name. */
const valueBytes = 64

/** Creates the reserve unless it exists. */
export function keepReserve(group: string): Step {
  const value = new Uint8Array(valueBytes + Math.ceil(1.5 * group.length))
  const puts = Array.from({ length: reserveKeys }, (_, at) => op.put(reservePrefix + at, value))
  return when([cmp(`${reservePrefix}0`).absent()], puts)
}

export function spendReserve(): Step {
  return when([], [op.deleteRange({ prefix: reservePrefix })])
}

/** Deletes the reserve unless a job of a group may still need it. */
export function dropUnusedReserve(): Step {
  return when([cmp(lines).absent(), cmp(lanes.scheduled).absent()], [spendReserve()])
}
