// A leader cancels commands before their deadline only under a lasting overload, or to answer a long request in time.
import { t } from 'tap'
import { LateRequests } from '../../lib/node/requests/late-requests.ts'
import type { WriteDone } from '../../lib/node/write-result.ts'

const timeoutMs = 1_000
const single = { timeoutMs, executedCommands: 0, remainingCommands: 1 }

/** A leader with a queue of single commands, which commit in no time. */
class Leader {
  now = 0
  readonly late = new LateRequests({ now: () => this.now })
  readonly #queue: { readonly deadline: number; readonly done: WriteDone }[] = []

  /** A request arrives every `everyMs`. Returns how the requests have ended. */
  run(ms: number, everyMs: number, ruleMs: number) {
    const ends = { served: 0, wasted: 0, shed: 0, expired: 0 }
    const pass = (passedMs: number): void => {
      for (const end = this.now + passedMs; this.now < end; ) {
        const deadline = ++this.now + timeoutMs
        if (this.now % everyMs === 0)
          this.#queue.push({ deadline, done: this.late.track(timeoutMs, deadline, () => {}) })
      }
    }
    for (const end = this.now + ms; this.now < end; ) {
      while (this.#queue.length === 0) pass(1)
      const { deadline, done } = this.#queue.shift()!
      if (this.late.cancels({ ...single, deadline }, this.now)) {
        ends[this.now < deadline ? 'shed' : 'expired']++
      } else {
        pass(ruleMs)
        this.late.onExecuted(1, ruleMs)
        ends[this.now < deadline ? 'served' : 'wasted']++
      }
      done({ kind: 'relayed', bytes: new Uint8Array(0) })
    }
    return ends
  }
}

for (const ruleMs of [10, 300]) {
  t.test(`under a lasting overload by rules of ${ruleMs} ms, each executed command is answered in time`, async t => {
    const leader = new Leader()
    leader.run(3_000, 4, ruleMs)
    t.match(leader.run(6_000, 4, ruleMs), { served: 6_000 / ruleMs, wasted: 0, expired: 0 })
    leader.run(3_000, 4, 1)
    t.notOk(leader.late.cancels({ ...single, deadline: leader.now + 5 }, leader.now), 'the overload ends')
  })
}

t.test('a pause, a few slow rules or a burst sheds nothing', async t => {
  for (const ruleMs of [3_000, 400, 20]) {
    const leader = new Leader()
    const phases = [leader.run(500, 4, 2), leader.run(1_400, 4, ruleMs), leader.run(3_000, 4, 2)]
    t.ok(phases.some(({ expired }) => expired > 0))
    t.strictSame(
      phases.map(({ shed }) => shed),
      [0, 0, 0],
      `rules of ${ruleMs} ms`
    )
  }
})

t.test('a long request is cut short only near its deadline, and if it cannot end in time', async t => {
  const { late } = new Leader()
  late.onExecuted(2, 20)
  late.onCommitted(150)
  const isLate = (deadline: number, executedCommands: number, remainingCommands: number): boolean =>
    late.cancels({ timeoutMs, deadline, executedCommands, remainingCommands }, 0)
  t.strictSame(
    [isLate(250, 70, 99), isLate(270, 70, 99), isLate(250, 70, 9), isLate(250, 1, 99)],
    [true, false, false, false]
  )
  late.onCommitted(2_000)
  t.notOk(isLate(900, 3, 99), 'one slow commit does not cancel fresh requests')
})
