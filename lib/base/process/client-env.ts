// The `Env` of a client in a real process or page: its clock, timers and random numbers.

import type { Cancel, Env } from '../env.ts'
import { durationMsMax } from '../text/duration.ts'

export function clientEnv(): Env {
  return {
    now: () => performance.now(),
    sleptMs: sleepMeter(),
    wallClock: () => Date.now(),
    after,
    defer: typeof setImmediate === 'function' ? turn => void setImmediate(turn) : deferByMessage(),
    random: randomBelow()
  }
}

/** Smaller differences between the two clocks are inaccuracy. */
const sleepMsMin = 100

/**
 * While the computer sleeps, the wall clock advances and `performance.now` does not. A wall clock that is set forward
 * also counts as sleep: a lease that ends too early on its client is safe, one that ends too late is not.
 */
function sleepMeter(): () => number {
  let sleptMs = 0
  let lastWall = Date.now()
  let lastNow = performance.now()
  return () => {
    const wall = Date.now()
    const now = performance.now()
    const gapMs = wall - lastWall - (now - lastNow)
    if (gapMs >= sleepMsMin) sleptMs += gapMs
    lastWall = wall
    lastNow = now
    return sleptMs
  }
}

/** From this delay on, a timer gets a millisecond more: 12 % of them are then early, instead of 65 %. */
const paddedMsMin = 10

/**
 * Node's timers use another clock, and many of them fire up to 2 ms early by `now`. An early one waits for the rest, so
 * that callers that compare the time with a deadline find it reached. Long delays take several timers.
 */
function after(ms: number, wake: () => void): Cancel {
  const due = performance.now() + ms
  let timer = setTimeout(look, Math.min(ms >= paddedMsMin ? ms + 1 : ms, durationMsMax))
  function look(): void {
    const left = due - performance.now()
    if (left > 0) timer = setTimeout(look, Math.min(Math.ceil(left), durationMsMax))
    else wake()
  }
  return () => clearTimeout(timer)
}

/**
 * Browsers have no setImmediate. A message to the page itself arrives after the waiting events, and is not
 * throttled like timers.
 */
function deferByMessage(): Env['defer'] {
  const { port1, port2 } = new MessageChannel()
  const turns: (() => void)[] = []
  port1.addEventListener('message', () => turns.shift()?.())
  port1.start()
  return turn => {
    turns.push(turn)
    port2.postMessage(null)
  }
}

function randomBelow(): Env['random'] {
  const pool = new Uint32Array(256)
  let at = pool.length
  return below => {
    if (at === pool.length) {
      crypto.getRandomValues(pool)
      at = 0
    }
    return Math.floor((pool[at++]! / 0x1_0000_0000) * below)
  }
}
