// Decides when calls begin: in a closed loop, whose callers wait for their answers, or in an open loop at a fixed rate.
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { countText } from './metric.ts'
import type { Settings } from './settings.ts'
import { zoneCount } from './zones.ts'

export type Pace = { readonly inFlight: number } | { readonly perSecond: number }

/**
 * A closed loop can pause after each call. A few calls can each have a timer, so that no polling adds to their cost.
 * Such a call is due when its timer fires, because timers are late by about as much as a call takes.
 */
export type Schedule = (Pace & { readonly pauseMs?: number }) | { readonly delaysMs: readonly number[] }

/** An open loop that is behind must still receive answers, so it begins at most so many calls in one turn. */
const callsPerTurnMax = 500

/**
 * Makes calls while `isRunning`, or one for each of `delaysMs`, and resolves when all have ended. `call` must not
 * reject. It gets the number of its caller, and the time at which it was due. A latency counts from that time, so that
 * a slow answer does not hide the delay of the calls after it (coordinated omission).
 */
export async function paceCalls(
  pace: Schedule,
  call: (caller: number, dueAt: number) => Promise<void>,
  isRunning: () => boolean
): Promise<void> {
  if ('delaysMs' in pace) {
    await Promise.all(pace.delaysMs.map((ms, number) => sleep(ms).then(() => call(number, performance.now()))))
    return
  }
  if ('inFlight' in pace) {
    const repeat = async (caller: number): Promise<void> => {
      while (isRunning()) {
        await call(caller, performance.now())
        if (pace.pauseMs !== undefined && isRunning()) await sleep(pace.pauseMs)
      }
    }
    await Promise.all(Array.from({ length: pace.inFlight }, (_, caller) => repeat(caller)))
    return
  }
  const pending = new Set<Promise<unknown>>()
  const begunAt = performance.now()
  for (let number = 0; isRunning(); ) {
    const due = Math.floor(((performance.now() - begunAt) * pace.perSecond) / 1_000) + 1
    for (const end = Math.min(due, number + callsPerTurnMax); number < end; number++) {
      const made: Promise<unknown> = call(number, begunAt + (1_000 * number) / pace.perSecond).then(() =>
        pending.delete(made)
      )
      pending.add(made)
    }
    await (number < due ? nextTurn() : sleep(1))
  }
  await Promise.all(pending)
}

/** The paces that the user has asked for, or else closed loops with the usual numbers of callers. */
export function pacesOf({ perSecond, inFlight }: Settings, usualCallers: readonly number[]): Pace[] {
  return perSecond === undefined ? (inFlight ?? usualCallers).map(callers => ({ inFlight: callers })) : [{ perSecond }]
}

/** Divides a pace among the instances of an application. The first ones get the callers that are left over. */
export function partOfPace(pace: Pace, instance: number): Pace {
  return 'inFlight' in pace
    ? { inFlight: Math.floor((pace.inFlight + zoneCount - 1 - instance) / zoneCount) }
    : { perSecond: pace.perSecond / zoneCount }
}

export function paceText(pace: Pace, caller = 'caller'): string {
  return 'inFlight' in pace ? countText(pace.inFlight, caller) : `${countText(pace.perSecond, 'call')} a second`
}
