// The rule for overload, at a resource that serves one call at a time. A call that expires has wasted its turn.
import { ok } from 'node:assert/strict'
import fc from 'fast-check'
import { t } from 'tap'
import { Backlog, type BacklogPlace, Backlogs } from '../../lib/base/backlog.ts'
import { Random } from '../../lib/base/random.ts'
import { reportCases } from '../tools/runner/property-cases.ts'

const turnMs = 10
const timeoutMs = 1_000

interface Terms {
  readonly timeoutMs?: number
  readonly abortsAfterMs?: number
  readonly onEnd?: () => void
}

interface Call extends Terms {
  readonly number: number
  readonly calledAt: number
  endedAt?: number
  outcome?: 'served' | 'expired' | 'cancelled' | 'refused'
}

/** Time passes in steps of a millisecond. */
class Resource {
  now = 0
  pausedUntil = 0
  turnMs = turnMs
  readonly calls: Call[] = []
  readonly backlogs = new Backlogs()
  readonly #events = new Map<number, (() => void)[]>()
  readonly #random: Random
  #holder: Call | undefined

  constructor(seed = 1) {
    this.#random = new Random(seed, 'arrivals')
  }

  call(terms: Terms = {}): Call {
    const call: Call = { ...terms, number: this.calls.length, calledAt: this.now }
    this.calls.push(call)
    const backlog = this.backlogs.open('', onEmpty => new Backlog({ now: () => this.now }, { width: 1, onEmpty }))
    const signal = terms.abortsAfterMs === undefined ? undefined : { aborted: false }
    const limit = {
      timeoutMs: terms.timeoutMs ?? timeoutMs,
      deadline: this.now + (terms.timeoutMs ?? timeoutMs),
      signal
    }
    let place: BacklogPlace | undefined
    const end = (outcome: NonNullable<Call['outcome']>): void => {
      if (call.outcome !== undefined) return
      Object.assign(call, { outcome, endedAt: this.now })
      if (signal) signal.aborted = outcome === 'cancelled'
      if (outcome !== 'refused') backlog.leave(place!, outcome)
      this.#at(outcome === 'refused' ? backlog.rejectionTime(limit) : this.now, () => terms.onEnd?.())
    }
    const admit = (own: BacklogPlace): void => {
      ok(!this.#holder || (this.#holder.outcome && this.#holder.number < call.number), 'one at a time, in order')
      this.#holder = call
      backlog.begin(own)
      this.#at(Math.max(this.now, this.pausedUntil) + this.turnMs, () => end('served'))
    }
    if (backlog.refuses(limit)) end('refused')
    else place = backlog.join({ ...limit, admit, shed: () => end('refused') })
    this.#at(limit.deadline, () => end('expired'))
    this.#at(this.now + (terms.abortsAfterMs ?? Infinity), () => end('cancelled'))
    return call
  }

  burst(count: number, terms: Terms = {}): Call[] {
    return Array.from({ length: count }, () => this.call(terms))
  }

  /** Calls arrive at random moments, at `load` times the capacity. Returns them. */
  run(ms: number, load = 0, terms: Terms = {}): Call[] {
    const first = this.calls.length
    for (const end = this.now + ms; this.now < end; this.now++) {
      if (this.#random.below(1000 * turnMs) < 1000 * load) this.call(terms)
      for (const event of this.#events.get(this.now) ?? []) event()
    }
    return this.calls.slice(first)
  }

  /** The share of the capacity that was used in the last `ms`. */
  goodput(ms: number): number {
    return (turnMs * this.calls.filter(call => call.outcome === 'served' && call.endedAt! >= this.now - ms).length) / ms
  }

  #at(time: number, event: () => void): void {
    const at = Math.ceil(time)
    if (!this.#events.has(at)) this.#events.set(at, [])
    this.#events.get(at)!.push(event)
  }
}

const outcomesOf = (calls: readonly Call[]): string =>
  [...new Set(calls.map(({ outcome }) => String(outcome)))].toSorted().join()

t.test('a rush is served at full rate, also after a pause and with signals, and leaves no trace', async t => {
  const numRuns = Number(process.env['FC_RUNS'] ?? 20)
  const rushes = fc.record({
    seed: fc.nat(),
    load: fc.integer({ min: 3, max: 10 }),
    beforeMs: fc.nat(2_500),
    pauseMs: fc.constantFrom(0, 300, 700, 2_000),
    terms: fc.constantFrom<Terms>({}, { timeoutMs: 60_000, abortsAfterMs: timeoutMs })
  })
  const property = fc.property(rushes, ({ seed, load, beforeMs, pauseMs, terms }) => {
    const resource = new Resource(seed)
    resource.run(beforeMs, load, terms)
    resource.pausedUntil = resource.now + pauseMs
    const patient = resource.burst(3, { timeoutMs: 10 * timeoutMs })
    resource.run(pauseMs + 3 * timeoutMs, load, terms)
    patient.push(resource.call({ timeoutMs: Infinity }))
    const rush = resource.run(2 * timeoutMs, load, terms)
    ok(resource.goodput(2 * timeoutMs) >= 0.95, 'the rate is kept')
    ok(rush.filter(({ outcome }) => outcome === 'refused').length > rush.length / 5, 'the surplus is refused')
    resource.run(timeoutMs)
    ok(resource.backlogs.isEmpty, 'nothing remains')
    const burst = resource.burst(99, terms)
    resource.run(timeoutMs)
    ok(outcomesOf([...patient, ...burst]) === 'served', 'patient calls and a later burst are served')
  })
  fc.assert(property, { numRuns })
  t.pass()
  reportCases(t, numRuns)
})

t.test('below the capacity, a pause of any length makes the backlog refuse nothing', async t => {
  for (let pauseMs = 0; pauseMs <= 2_000; pauseMs += 50) {
    const resource = new Resource(pauseMs)
    resource.run(500, 0.7)
    resource.pausedUntil = resource.now + pauseMs
    t.notMatch(outcomesOf(resource.run(pauseMs + 2_000, 0.7)), 'refused', `${pauseMs} ms`)
  }
})

t.test('during one long turn, an overloaded backlog stops refusing', async t => {
  const resource = new Resource()
  resource.run(3_000, 3)
  resource.pausedUntil = Infinity
  resource.run(520, 3)
  t.notMatch(outcomesOf(resource.run(2_000, 3)), 'refused')
})

t.test('calls that expire or abort in a burst cost the others nothing', async t => {
  for (const impatient of [{ timeoutMs: 100 }, { abortsAfterMs: 100 }]) {
    const resource = new Resource()
    resource.burst(5)
    resource.burst(impatient.timeoutMs ? 30 : 6, impatient)
    const others = resource.burst(80, { abortsAfterMs: Infinity })
    resource.run(2_000)
    t.equal(outcomesOf(others), 'served')
  }
})

t.test('a burst that is too large costs the next one nothing', async t => {
  const resource = new Resource()
  resource.burst(400)
  resource.run(150)
  const next = [...resource.run(750, 0.5), ...resource.burst(40)]
  resource.run(2_000)
  t.equal(outcomesOf(next), 'served')
})

t.test('within a timeout after a rush, calls are as quick as before', async t => {
  const resource = new Resource()
  resource.run(3_000, 10)
  resource.run(timeoutMs, 0.6)
  const later = resource.run(200, 0.6)
  resource.run(timeoutMs)
  t.equal(outcomesOf(later), 'served')
  t.ok(later.every(({ calledAt, endedAt }) => endedAt! - calledAt <= 8 * turnMs))
})

t.test('steady callers that retry immediately do not keep an overload going', async t => {
  const resource = new Resource()
  const onEnd = (): void => void resource.call({ onEnd })
  resource.burst(80, { onEnd })
  t.match(outcomesOf(resource.run(3_000, 3)), 'refused')
  resource.run(timeoutMs)
  const later = resource.run(timeoutMs)
  resource.run(timeoutMs)
  t.equal(outcomesOf(later), 'served')
})

t.test('an overload accepts the calls that it can serve in a fifth of their time', async t => {
  const resource = new Resource()
  resource.run(3_000, 10)
  const arriving = resource.run(600, 10)
  resource.run(timeoutMs)
  const waits = arriving
    .filter(({ outcome }) => outcome === 'served')
    .map(({ calledAt, endedAt }) => endedAt! - calledAt)
  t.ok(waits.length > 50 && waits.every(ms => ms > 150 && ms <= 220), `${waits.length} calls`)
})

t.test('a rush keeps the rate of a resource whose turns take a large part of the timeout', async t => {
  for (const slowMs of [60, 125, 250]) {
    const resource = new Resource()
    resource.turnMs = slowMs
    resource.run(4 * timeoutMs, (3 * turnMs) / slowMs)
    resource.run(20 * timeoutMs, (3 * turnMs) / slowMs)
    const share = (resource.goodput(20 * timeoutMs) * slowMs) / turnMs
    t.ok(share >= 0.95, `${share} of the capacity at ${slowMs} ms`)
  }
})

t.test('a call that hangs in its turn proves no overload, and frees its room only once', async t => {
  let [now, admitted] = [0, 0]
  const backlog = new Backlog({ now: () => now }, { width: 1, onEmpty: () => {} })
  const join = () =>
    backlog.join({ timeoutMs, deadline: now + timeoutMs, admit: () => admitted++, shed: () => t.fail('shed') })
  const hung = join()
  backlog.begin(hung)
  backlog.passOn(hung)
  for (; now < timeoutMs; now += 100) backlog.leave(join(), 'served')
  for (let count = 0; count < 50; count++) join()
  backlog.leave(hung, 'expired')
  t.strictSame([backlog.isOverloaded, admitted], [false, 12])
})

t.test('turns that are aborted together do not pass for a timeout', async t => {
  let now = 0
  const backlog = new Backlog({ now: () => now }, { onEmpty: () => {} })
  const signals = Array.from({ length: 30 }, () => ({ aborted: false }))
  const places = signals.map(signal =>
    backlog.join({ timeoutMs, deadline: timeoutMs, signal, shed: () => t.fail('shed') })
  )
  for (; now < 100; now++) backlog.noteProgress()
  for (const [at, place] of places.slice(0, 10).entries()) {
    signals[at]!.aborted = true
    backlog.leave(place, 'cancelled')
  }
  t.notOk(backlog.isOverloaded)
})

t.test('after a pause, a steady rush does not waste each turn on a call that is about to expire', async t => {
  const resource = new Resource()
  resource.pausedUntil = 2 * timeoutMs
  while (resource.now < 5 * timeoutMs) {
    resource.call()
    resource.run(2)
  }
  t.ok(resource.goodput(3 * timeoutMs) >= 0.95)
})
