// The code that owns one handle: what it does inside the loop or listener, and when it gives up.
import assert from 'node:assert/strict'
import { getEventListeners } from 'node:events'
import fc from 'fast-check'
import { prefix, type World } from './world.ts'

/** Calls take milliseconds, and outages take seconds. */
const arbitraryMs = fc.oneof(fc.nat(10), fc.nat(100), fc.nat(3_000))

export const arbitraryPlan = fc.noBias(
  fc.record({
    startMs: arbitraryMs,
    pauseMs: arbitraryMs,
    abortMs: fc.oneof({ arbitrary: fc.constant(null), weight: 3 }, arbitraryMs),
    steps: fc.array(fc.constantFrom('pause', 'write', 'write', 'call', 'call', 'fault', 'end', 'abort'), {
      maxLength: 3
    }),
    endsTwice: fc.boolean()
  })
)
type Plan = typeof arbitraryPlan extends fc.Arbitrary<infer T> ? T : never

export interface Handle {
  /** Uses the handle, or another one of its kind. */
  readonly call: () => unknown
  readonly end: () => Promise<unknown>
}

/** Opens one kind of handle, and checks what it delivers. */
export type Use = (owner: Owner, world: World) => Promise<void>

export class Owner {
  readonly #aborting = new AbortController()
  readonly signal = this.#aborting.signal
  /** The owner has ended its handle, which therefore need not deliver the rest. */
  hasEnded = false
  readonly #world: World
  readonly #kind: string
  readonly #plan: Plan
  #handle: Handle | null = null
  #stepsTaken = 0

  constructor(world: World, kind: string, plan: Plan) {
    this.#world = world
    this.#kind = kind
    this.#plan = plan
  }

  async run(use: Use): Promise<void> {
    const { startMs, abortMs } = this.#plan
    await this.#world.sleep(startMs)
    if (abortMs !== null) void this.#world.sleep(abortMs).then(() => this.#aborting.abort())
    await this.#attempt(() => use(this, this.#world))
    await this.end()
    assert.deepEqual(getEventListeners(this.signal, 'abort'), [])
  }

  own(handle: Handle): void {
    this.#handle = handle
  }

  /** Takes the next step of the plan. Call it inside a loop. */
  async step(): Promise<void> {
    const step = this.#plan.steps[this.#stepsTaken++]
    if (step === 'pause') await this.#world.sleep(this.#plan.pauseMs)
    else if (step === 'write') await this.#shiftRecords()
    else if (step === 'call' && !this.hasEnded) await this.#attempt(this.#handle!.call)
    else if (step === 'fault') await this.#world.causeFault()
    else if (step === 'end') await this.end()
    else if (step === 'abort') this.#aborting.abort()
  }

  /** Takes the remaining steps. They are tracked, because the caller of a listener may hide how it ends. */
  finishSteps(): Promise<void> {
    const steps = (async () => {
      while (this.#stepsTaken < this.#plan.steps.length) await this.step()
    })()
    this.#world.track(`a step of ${this.#kind}`, steps)
    return steps
  }

  /** An owner does not try again after a failure: that is the task of the client. */
  async end(): Promise<void> {
    if (this.#handle === null || this.hasEnded) return
    this.hasEnded = true
    const { end } = this.#handle
    await Promise.all([this.#attempt(end), this.#plan.endsTwice && this.#attempt(end)])
  }

  /** Inserts or deletes a key before all records, and gives the change time to reach the handles. */
  async #shiftRecords(): Promise<void> {
    const { other } = this.#world
    const key = `${prefix}!${this.#kind}`
    await ((await other.get(key)) === null ? other.put(key, '{"rank":-1}') : other.delete(key))
    await this.#world.sleep(50)
  }

  /** A call may fail only for a reason. */
  async #attempt(call: () => unknown): Promise<void> {
    try {
      await call()
    } catch (error) {
      if (error !== this.signal.reason && !this.#world.explains(error, this.#kind)) throw error
    }
  }
}
