// Both sides of each threshold of the rule for overload. `backlog.test.ts` checks what the rule achieves.
import { t } from 'tap'
import { Backlog, type BacklogPlace, type TimeLimit } from '../../lib/base/backlog.ts'

/** A backlog whose calls end only when the test says so. */
class Line {
  now = 0
  shed = 0
  readonly backlog = new Backlog({ now: () => this.now }, { onEmpty: () => {} })

  limit(timeoutMs = 1_000, signal?: TimeLimit['signal']): TimeLimit {
    return { timeoutMs, deadline: this.now + timeoutMs, signal }
  }

  join(count: number, limit = this.limit()): BacklogPlace[] {
    return Array.from({ length: count }, () => this.backlog.join({ ...limit, shed: () => this.shed++ }))
  }

  /** Lets one call be aborted at this age. */
  abortAfter(ms: number): void {
    const signal = { aborted: false }
    const [place] = this.join(1, this.limit(60_000, signal))
    this.now += ms
    signal.aborted = true
    this.backlog.leave(place!, 'cancelled')
  }
}

interface Story {
  /** When a call expires, and its timeout. */
  readonly expiries?: readonly (readonly [at: number, timeoutMs?: number])[]
  /** How many new calls wait at each expiry, and the time that they have left. */
  readonly waiting?: number
  readonly leftMs?: number
  /** How many of them have begun their turn. */
  readonly begun?: number
  /** The share of its timeout for which an expired call has waited. */
  readonly waited?: number
  readonly pause?: readonly [from: number, to: number]
}

const lasting = [[1_000], [1_250], [1_500]] as const

/** By default, the story ends with the beginning of an overload, after 100 served calls in each timeout. */
function play({ expiries = lasting, waiting = 200, leftMs = 1_000, begun = 0, waited = 1, pause }: Story = {}): Line {
  const line = new Line()
  const { backlog } = line
  const expiring = new Map<number, BacklogPlace>()
  for (let others: BacklogPlace[] = []; ; line.now += 10) {
    const isPaused = pause !== undefined && line.now > pause[0] && line.now < pause[1]
    if (!isPaused) backlog.leave(line.join(1)[0]!, 'served')
    for (const [at, timeoutMs = 1_000] of expiries)
      if (line.now === at - waited * timeoutMs) expiring.set(at, line.join(1, { timeoutMs, deadline: at })[0]!)
    if (!expiring.has(line.now)) continue
    for (const place of others) backlog.leave(place, 'cancelled')
    line.shed = 0
    others = line.join(waiting, { timeoutMs: 1_000, deadline: line.now + leftMs })
    for (const place of others.slice(0, begun)) backlog.begin(place)
    backlog.leave(expiring.get(line.now)!, 'expired')
    if (line.now === expiries.at(-1)![0]) return line
  }
}

const impatient = [700, 750, 800, 850, 900, 950, 1_000, 1_050, 1_100, 1_150, 1_200].map(at => [at + 10, 100] as const)
const conditions: Record<string, readonly [sheds: Story, spares: Story]> = {
  'calls expire for half a timeout': [{}, { expiries: [[1_000], [1_250], [1_490]] }],
  'the expiries have no long gap': [
    { expiries: [[1_000], [1_400], [1_900]] },
    { expiries: [[1_000], [1_400], [1_910]] }
  ],
  'their own kind keeps expiring': [
    { expiries: [[1_000], [1_100, 100], [1_300, 100], [1_500]] },
    { expiries: [...impatient, [1_250]] }
  ],
  'clearly more wait than were served': [{ waiting: 111 }, { waiting: 105 }],
  'those that wait do not expire in the same burst': [{ leftMs: 110 }, { leftMs: 100 }],
  'the expired calls have lost their time here': [{ waited: 0.5 }, { waited: 0.49 }],
  'no pause has caused the first expiry': [{ pause: [100, 590] }, { pause: [100, 600] }]
}

for (const [condition, stories] of Object.entries(conditions)) {
  t.test(`calls are shed only if ${condition}`, async t => {
    t.strictSame(
      stories.map(story => play(story).shed > 0),
      [true, false]
    )
  })
}

t.test('an overload begins and refuses calls although every turn since the first expiry was wasted', async t => {
  const line = play({ pause: [900, Infinity] })
  t.ok(line.backlog.refuses(line.limit()))
})

t.test('an overload keeps the calls that it can serve in half of their time, and at least three', async t => {
  t.strictSame([play().backlog.length, play({ leftMs: 200 }).backlog.length], [50, 3])
})

t.test('an overload judges by the pace before the wasted turns', async t => {
  t.equal(play({ pause: [1_000, Infinity] }).backlog.length, play().backlog.length)
})

t.test('an overload keeps three calls beside those that have begun', async t => {
  t.equal(play({ leftMs: 200, begun: 10 }).backlog.length, 13)
})

t.test('during an overload, a single expiry sheds again', async t => {
  const line = play()
  const [late] = line.join(1)
  for (const end = line.now + 1_000; line.now < end; line.now += 100) line.backlog.noteProgress()
  line.backlog.leave(late!, 'expired')
  t.equal(line.backlog.length, 3)
})

t.test('an overload spares only the calls with a clearly longer timeout', async t => {
  const line = play()
  t.strictSame(
    [1_040, 1_060].map(ms => line.backlog.refuses(line.limit(ms))),
    [true, false]
  )
})

t.test('an overload ends without a refusal for a tenth of the timeout, and for four turns', async t => {
  const survives = (ms: number, turns: number): boolean => {
    const line = play()
    const places = line.join(turns)
    for (const place of places) {
      line.now += ms / turns
      line.backlog.leave(place, 'served')
    }
    return line.backlog.isOverloaded
  }
  t.strictSame([survives(100, 10), survives(110, 11), survives(400, 4), survives(500, 5)], [true, false, true, false])
})

t.test('the calls that a pause lets in do not end an overload', async t => {
  const line = play()
  line.now += 600
  t.notOk(line.backlog.refuses(line.limit()))
  line.backlog.leave(line.join(1)[0]!, 'served')
  t.ok(line.backlog.isOverloaded)
})

t.test('three aborted turns reveal the timeout of signals, until a call has clearly outlived it', async t => {
  const line = new Line()
  const guesses = [1, 2, 3].map(() => {
    line.abortAfter(100)
    return line.backlog.outlivedAt(line.limit(60_000, { aborted: false }))
  })
  t.strictSame(guesses, [null, null, line.now + 125])
})
