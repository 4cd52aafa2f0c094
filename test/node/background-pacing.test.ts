// The pace of background work, against a model of a cluster with a distance, a disk and two CPUs.
import { t } from 'tap'
import { BackgroundPacing } from '../../lib/node/requests/background-pacing.ts'
import { distanceLifetimeMs, stepsInFlightMax } from '../../lib/node/requests/step-pipeline.ts'
import type { StateMachine } from '../../lib/state/state-machine.ts'

const usual = {
  roundTripMs: 1,
  syncMs: 1,
  ownSyncDelayMs: 0,
  leaderMs: 2,
  followerMs: 0,
  otherRecords: 0,
  isDiskNearlyFull: false
}
type Conditions = Partial<typeof usual>

class Model {
  readonly inner = { backgroundWork: 'shrinks' as string | null }
  readonly pacing: BackgroundPacing
  readonly inFlight: { index: number; appliedAt: number }[] = []
  readonly #conditions: typeof usual
  readonly #applied = { term: 1, index: 0 }
  readonly #commits: { quorumMs: number; syncMs: number }[]
  #time = 0
  #followerFreeAt = 0

  constructor(conditions: Conditions) {
    this.#conditions = { ...usual, ...conditions }
    const { roundTripMs, syncMs } = this.#conditions
    this.#commits = [{ quorumMs: roundTripMs + syncMs, syncMs }]
    // The declaration has done the first step.
    this.#followerFreeAt = this.#conditions.followerMs
    this.pacing = new BackgroundPacing({
      machine: { applied: this.#applied, inner: this.inner as StateMachine },
      writeTimeline: { commitOf: index => this.#commits[index]! },
      isDiskNearlyFull: () => this.#conditions.isDiskNearlyFull
    })
  }

  /** Returns the number of steps in this time, and the most that were in flight when one was added. */
  run(ms: number, changes: Conditions = {}): { steps: number; most: number } {
    const { inFlight, pacing } = this
    const { followerMs } = Object.assign(this.#conditions, changes)
    const result = { steps: 0, most: 0 }
    for (const end = this.#time + ms; this.#time < end; this.#time++) {
      while (inFlight.length > 0 && inFlight[0]!.appliedAt <= this.#time) {
        this.#applied.index = inFlight.shift()!.index
        this.#followerFreeAt = Math.max(this.#followerFreeAt, this.#time) + followerMs
      }
      pacing.advance(this.#time, inFlight.length === 0)
      if (pacing.dueAt(inFlight.length === 0) > this.#time) continue
      this.#propose()
      result.steps++
      result.most = Math.max(result.most, inFlight.length)
    }
    return result
  }

  #propose(): void {
    const { roundTripMs, syncMs, ownSyncDelayMs, leaderMs, otherRecords } = this.#conditions
    const index = this.#commits.length + otherRecords
    const quorumMs = roundTripMs + syncMs + Math.max(0, this.#followerFreeAt - this.#time)
    this.#commits[index] = { quorumMs, syncMs: syncMs + ownSyncDelayMs }
    const committedAt = this.#time + quorumMs
    this.inFlight.push({ index, appliedAt: Math.max(committedAt, this.inFlight.at(-1)?.appliedAt ?? 0) + leaderMs })
    this.pacing.onProposed(index, this.#time)
  }
}

const far = { roundTripMs: 150 }

t.test('near nodes take one step at a time, whatever makes them slow', async t => {
  for (const conditions of [{}, { roundTripMs: 4 }, { syncMs: 40 }, { leaderMs: 40 }, { followerMs: 40 }])
    t.equal(new Model(conditions).run(10_000).most, 1, JSON.stringify(conditions))
  t.equal(new Model({}).run(10_000).steps, 2_500)
  t.equal(new Model({ roundTripMs: 4, otherRecords: 1 }).run(12_000).steps, 1_000, 'a rest begins after its step')
})

t.test('far nodes keep the pace that they would have without the distance', async t => {
  for (const conditions of [{}, { syncMs: 40 }, { leaderMs: 40 }, { otherRecords: 3 }, { otherRecords: 99 }]) {
    const stepsAt = (roundTripMs: number) => new Model({ syncMs: 4, roundTripMs, ...conditions }).run(10_000).steps
    for (const roundTripMs of [45, 150]) {
      const share = stepsAt(roundTripMs) / stepsAt(0)
      t.ok(share > 0.8 && share <= 1, `${share} with ${JSON.stringify(conditions)} at ${roundTripMs} ms`)
    }
  }
})

t.test('the steps in flight are limited, also when commits stop', async t => {
  t.equal(new Model({ roundTripMs: 600 }).run(5_000).most, stepsInFlightMax)
  const model = new Model({ ...far, leaderMs: 49 })
  t.strictSame([model.run(1_000).most, model.run(5_000, { roundTripMs: Infinity }).most], [4, 4])
})

t.test('the pace follows changes of the distance and of the cost', async t => {
  const model = new Model({})
  const mostAfter = (changes: Conditions): number => {
    model.run(distanceLifetimeMs + 600, changes)
    return model.run(1_000).most
  }
  t.strictSame([{}, far, { leaderMs: 49 }, usual].map(mostAfter), [1, 31, 4, 1])
})

t.test('a slow sync of the leader that delays no commit leaves the pace as it is', async t => {
  const model = new Model(far)
  model.run(500, { ownSyncDelayMs: 30 })
  t.equal(model.run(5_000, { ownSyncDelayMs: 0 }).steps, 1_000)
})

t.test('a nearly full disk gets one step at a time', async t => {
  const model = new Model(far)
  t.strictSame([model.run(1_000).most, model.run(1_000, { isDiskNearlyFull: true }).most], [31, 1])
})

t.test('new work and a new term begin with a single step, whose cost is unknown', async t => {
  const model = new Model(far)
  model.run(1_000)
  model.inner.backgroundWork = null
  t.equal(model.run(1_000).steps, 0)
  model.inner.backgroundWork = 'grows'
  t.strictSame([model.run(150).steps, model.run(150).steps], [1, 30])
  model.inFlight.length = 0
  model.pacing.lead()
  t.strictSame([model.run(150).steps, model.run(150).steps], [1, 30])
})
