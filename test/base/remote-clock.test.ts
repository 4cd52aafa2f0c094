// A clock that follows another one from the answers to its questions.
import fc from 'fast-check'
import { t } from 'tap'
import { clockToleranceMs, RemoteClock, timeReportOf, unknownTime } from '../../lib/base/remote-clock.ts'

const epoch = 1_800_000_000_000

/** A process whose wall clock is wrong by `errorMs`, and which asks one whose clock is right. */
function processWith(errorMs: number) {
  const state = { now: 0, errorMs }
  const env = { now: () => state.now, wallClock: () => epoch + state.now + state.errorMs }
  const clock = new RemoteClock(env)
  const ask = (thereMs: number, backMs: number): void => {
    const askedAt = state.now
    state.now += thereMs + backMs
    clock.onReport(timeReportOf(env, epoch + askedAt + thereMs, askedAt))
  }
  return { state, env, clock, ask, offBy: () => clock.now() - (epoch + state.now) }
}

const trip = fc.tuple(fc.nat(2_000), fc.nat(2_000))

t.test('after an answer, the clock is wrong by no more than its round trip and the tolerance', async t => {
  const property = fc.property(fc.integer({ min: -1e8, max: 1e8 }), fc.array(trip), (errorMs, trips) => {
    const { clock, ask, offBy } = processWith(errorMs)
    return trips.every(([thereMs, backMs]) => {
      ask(thereMs, backMs)
      return clock.isKnown && Math.abs(offBy()) <= thereMs + backMs + clockToleranceMs
    })
  })
  t.doesNotThrow(() => fc.assert(property))
})

t.test('a right clock stays exact, however slow the answers are', async t => {
  const property = fc.property(fc.array(trip), trips => {
    const { ask, offBy } = processWith(0)
    for (const [thereMs, backMs] of trips) ask(thereMs, backMs)
    return offBy() === 0
  })
  t.doesNotThrow(() => fc.assert(property))
})

t.test('a slow answer does not undo what a quick one has shown', async t => {
  const { ask, offBy } = processWith(-1_000)
  ask(0, 0)
  ask(2_000, 2_000)
  t.equal(offBy(), 0)
})

t.test('after a jump of the own clock, the time is unknown and never early until the next answer', async t => {
  for (const jumpMs of [60_000, -60_000]) {
    const { state, clock, ask, offBy } = processWith(5_000)
    ask(0, 0)
    state.errorMs += jumpMs
    t.same([clock.isKnown, offBy()], [false, Math.min(0, jumpMs)])
    ask(0, 0)
    t.same([clock.isKnown, offBy()], [true, 0])
  }
})

t.test('a process that does not know the time settles nothing, and an old one leaves the own clock', async t => {
  const { env, clock, offBy } = processWith(5_000)
  clock.onReport(timeReportOf(env, unknownTime, 0))
  t.equal(clock.isKnown, false)
  clock.onReport(timeReportOf(env, undefined, 0))
  t.same([clock.isKnown, offBy()], [true, 5_000])
})
