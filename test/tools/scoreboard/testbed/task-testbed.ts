// Runs effects and timers on the production executor without a cluster, whose heartbeats would make hours too costly.
//
// A *culprit* is a task that crashes each leader that runs it. All other tasks are *harmless*.
import { quantileOf } from '../../../../bench/runner/spread.ts'
import { Random } from '../../../../lib/base/random.ts'
import type { EffectAttempt } from '../../../../lib/machine/definition.ts'
import { defineMachine, effect, timer } from '../../../../lib/machine/machine.ts'
import { ManualLeader } from '../../../helpers/machine/manual-leader.ts'
import { duration, type Figures, incidents } from '../scenario.ts'

export interface TaskKind {
  /** `alarm` is a timer. Of the effects, payments have only one attempt, and 64 of `bulkPayment` may run at a time. */
  readonly name: 'payment' | 'bulkPayment' | 'mail' | 'alarm'
  /** The time after which an attempt succeeds, or crashes the leader. */
  readonly ms: number
  readonly isCulprit?: boolean
}

interface Task extends TaskKind {
  readonly requestedAt: number
  calls: number
  result?: { readonly at: number; readonly ok: boolean }
}

export const [second, minute, hour] = [1_000, 60_000, 3_600_000]
/** The time without a leader after each loss of one. `ManualLeader` replaces a leader whose turn takes this long. */
const electionMs = second

export class TaskTestbed {
  readonly random: Random
  readonly #leader: ManualLeader
  readonly #tasks: Task[] = []
  readonly #crashedAt: number[] = []
  #crashedExecutor: object | null = null
  #streams: { readonly kind: TaskKind; readonly everyMs: number; dueAt: number }[] = []

  constructor(seed: number) {
    this.random = new Random(seed, 'scenario')
    const onResult = (_context: unknown, id: number, { ok }: { readonly ok: boolean }): void => {
      this.#tasks[id]!.result = { at: this.#leader.now, ok }
    }
    const payment = () => effect<number>({ attempts: 1 })
    const machine = defineMachine({
      state: { payment: payment(), bulkPayment: payment(), mail: effect<number>(), alarm: timer<number>() },
      commands: {
        request: ({ state }, id: number): void => {
          const { name } = this.#tasks[id]!
          if (name === 'alarm') state.alarm.after(id, 0)
          else state[name](id)
        }
      },
      timers: { alarm: (context, id): void => this.#finish(id, () => onResult(context, id, { ok: true })) },
      results: { payment: onResult, bulkPayment: onResult, mail: onResult }
    })
    const handler = this.#attempt.bind(this)
    const effects = { payment: handler, mail: handler, bulkPayment: { handler, concurrency: 64 } }
    this.#leader = new ManualLeader(machine, effects, seed)
    this.#leader.advance(0)
  }

  request(kind: TaskKind): void {
    this.#leader.call('request', this.#tasks.push({ ...kind, requestedAt: this.#leader.now, calls: 0 }) - 1)
  }

  /** Requests such a task at each interval, until `end`. */
  requestEvery(everyMs: number, kind: TaskKind): void {
    this.#streams.push({ kind, everyMs, dueAt: this.#leader.now + this.random.below(everyMs) })
  }

  pass(ms: number): void {
    const leader = this.#leader
    for (const end = leader.now + ms; leader.now < end; ) {
      for (const stream of this.#streams)
        for (; stream.dueAt <= leader.now; stream.dueAt += stream.everyMs) this.request(stream.kind)
      leader.advance(Math.min(end, ...this.#streams.map(({ dueAt }) => dueAt)) - leader.now)
    }
  }

  failOver(): void {
    this.#leader.failOver()
    this.#leader.now += electionMs
  }

  /** Gives the requested tasks `ms` to end. A task that is still open then counts as if it had just ended. */
  end(ms: number): Figures {
    this.#streams = []
    this.pass(ms)
    const harmless = this.#tasks.filter(({ isCulprit }) => !isCulprit)
    const delays = harmless.map(task => ((task.result?.at ?? this.#leader.now) - task.requestedAt - task.ms) / second)
    return {
      ...(harmless.length < this.#tasks.length && {
        'crashes in the first hour': incidents(this.#crashedAt.filter(at => at < hour).length),
        'all crashes': incidents(this.#crashedAt.length)
      }),
      'harmless tasks that fail': incidents(harmless.filter(({ result }) => result?.ok === false).length, 0),
      'harmless tasks that stay open': incidents(harmless.filter(({ result }) => result === undefined).length, 0),
      'harmless tasks over 15 s late': incidents(delays.filter(delay => delay > 15).length),
      'harmless effects that run again': incidents(harmless.filter(({ calls }) => calls > 1).length),
      'median delay, s': duration(quantileOf(delays, 0.5)),
      'longest delay, s': duration(quantileOf(delays, 1))
    }
  }

  /** Returns a thenable, because the callbacks of a promise would not run while the leader advances. */
  #attempt(id: number, { signal }: EffectAttempt): object {
    const task = this.#tasks[id]!
    task.calls++
    const then = (succeed: () => void): void => {
      const cancel = this.#leader.env.after(task.ms, () => this.#finish(id, succeed))
      signal.addEventListener('abort', cancel)
    }
    // oxlint-disable-next-line unicorn/no-thenable
    return { then }
  }

  #finish(id: number, succeed: () => void): void {
    const leader = this.#leader
    if (this.#crashedExecutor === leader.executor) return
    if (!this.#tasks[id]!.isCulprit) return succeed()
    this.#crashedExecutor = leader.executor
    this.#crashedAt.push(leader.now)
    leader.now += electionMs
  }
}
