// The outside world of effects: handlers that succeed, fail or hang, and that check each call.
import assert from 'node:assert/strict'
import type { Env } from '../../../lib/base/env.ts'
import type { EffectAttempt } from '../../../lib/machine/machine.ts'
import type { Draws } from './draws.ts'
import { attemptsMax, type EffectName, effectNames, hasDerivedId, intendedBug } from './scripts.ts'
import type { SequentialModel } from './sequential-model.ts'

interface HandlerCall extends EffectAttempt {
  readonly name: EffectName
  readonly data: string
  /** The handler throws or hangs, unless its leader is lost first. */
  hasFailure?: boolean
  state: 'running' | 'succeeded' | 'failed'
}

const concurrency = 2

export class Handlers {
  hasDrainTimedOut = false
  readonly #draws: Draws
  readonly #model: SequentialModel
  readonly #calls: HandlerCall[] = []
  /** The executor would take a failed check for a failure of the effect. */
  readonly #violations = new Set<string>()

  constructor(draws: Draws, model: SequentialModel) {
    this.#draws = draws
    this.#model = model
  }

  optionsFor(env: Env): object {
    const optionsOf = (name: EffectName) => ({
      handler: (data: string, attempt: EffectAttempt) =>
        this.#handle(env, { ...attempt, name, data, state: 'running' }),
      timeout: 300,
      concurrency
    })
    return Object.fromEntries(effectNames.map(name => [name, optionsOf(name)]))
  }

  checkEnd(): void {
    assert.deepEqual([...this.#violations], [])
    assert.ok(!this.#calls.some(isRunning), 'a handler that hangs is aborted')
    for (const [data, { name, isWithdrawn }] of this.#model.effects) {
      const calls = this.#calls.filter(call => call.data === data)
      const hasSucceeded = calls.at(-1)?.state === 'succeeded'
      const result = this.#model.results.get(data)
      if (result === undefined)
        assert.ok(isWithdrawn || (hasDerivedId(name) && hasSucceeded), `${name} ${data} has ended`)
      else if (result.ok) assert.ok(hasSucceeded && result.value === data, 'a rule gets the value of the handler')
      else if (result.cause === 'lost') assert.ok(this.#mayLoseAttempts)
      else {
        const { attempt, state } = calls.at(-1)!
        assert.equal(state, result.cause === 'threw' ? 'failed' : 'running')
        assert.ok(attempt === attemptsMax || (attempt > attemptsMax && this.#mayLoseAttempts))
        const failures = calls.filter(call => call.hasFailure)
        assert.ok(failures.length >= attemptsMax, 'lost leaders use up no attempt')
        this.#draws.reached.add('a final failure')
      }
    }
  }

  get #mayLoseAttempts(): boolean {
    return this.#draws.has('elections', 'evicted sessions') || this.hasDrainTimedOut
  }

  #handle(env: Env, call: HandlerCall): unknown {
    this.#check(call)
    this.#calls.push(call)
    const draws = this.#draws
    // Many attempts begin after the other faults have ended.
    const fails =
      call.attempt === 2 ? draws.chance(0.5) : call.attempt === 1 && draws.has('failing tasks') && draws.chance(0.5)
    const end = fails ? draws.pick(['failed', 'failed', 'running']) : 'succeeded'
    call.hasFailure = end !== 'succeeded'
    if (end !== 'running' && draws.chance(0.3)) {
      call.state = end
      if (end === 'failed') throw intendedBug
      return call.data
    }
    return {
      // oxlint-disable-next-line unicorn/no-thenable -- a promise would not continue in virtual time
      then(resolve: (result: string) => void, reject: (error: Error) => void) {
        // A handler that hangs ends long after its timeout, which must not count as a success.
        env.after(end === 'running' ? 700 : draws.below(30), () => {
          call.state = end
          if (end === 'failed') reject(intendedBug)
          else resolve(call.data)
        })
      }
    }
  }

  #check({ name, id, data, attempt }: HandlerCall): void {
    const expect = (holds: boolean, text: string): unknown => holds || this.#violations.add(text)
    const earlier = this.#calls.filter(call => call.data === data)
    const running = this.#calls.filter(call => call.name === name && isRunning(call))
    if (earlier.length > 0) this.#draws.reached.add('a repeated effect')
    expect(this.#model.effects.get(data)?.id === id, 'an effect is committed, and has its id and data')
    expect(this.#model.effects.get(data)?.name === name, 'an effect reaches the handler of its name')
    expect(!this.#model.results.has(data), 'no call follows the result')
    expect(running.length < concurrency, 'effects keep their concurrency')
    expect(!running.some(call => call.id === id), 'an effect does not run beside itself')
    if (this.#mayLoseAttempts) return
    expect(!earlier.some(({ state }) => state === 'succeeded'), 'only a lost leader repeats a success')
    expect(attempt === earlier.length + 1, 'attempts are counted')
  }
}

function isRunning({ state, signal }: HandlerCall): boolean {
  return state === 'running' && !signal.aborted
}
