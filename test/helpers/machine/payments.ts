// A machine whose timers, effects and results do what their keys say, under a leader in virtual time.
import type { ListedTask, ListingPage } from '../../../lib/machine/administration.ts'
import { callKind } from '../../../lib/machine/calls.ts'
import {
  defineMachine,
  type EffectAttempt,
  type EffectOptions,
  type EffectResult,
  effect,
  type RuleContext,
  table,
  timer
} from '../../../lib/machine/machine.ts'
import type { MachineHost } from '../../../lib/machine/run/host.ts'
import { ManualLeader } from './manual-leader.ts'

/** What a handler does after `ms`. The default is to return the label. */
export interface Work {
  readonly label: string
  readonly ms?: number
  readonly ends?: 'crash' | 'throw'
  readonly padding?: string
}

export type EffectName = 'charge' | 'mail' | 'hook'

/** Only `charge` has a rule for its results. */
export class Payments {
  readonly leader: ManualLeader
  readonly withRule: MachineHost
  readonly withoutRule: MachineHost
  readonly calls: (EffectAttempt & { readonly label: string; readonly at: number })[] = []
  /** The times at which a task has cost a leader. */
  readonly crashes: number[] = []
  /** The rules of timers and results fail in this way for a key or label. */
  readonly bugs = new Map<string, 'crash' | 'throw'>()
  valueFor: (label: string) => unknown = label => label
  /** The executor of the leader that was lost last. */
  #crashed: unknown = null

  constructor(attempts = 3, concurrency = 16) {
    const state = {
      results: table<[label: string, result: EffectResult], number>(),
      rung: table<number>(),
      alarm: timer(),
      bell: timer(),
      charge: effect<Work>(),
      mail: effect<Work>(),
      hook: effect<Work>()
    }
    type Context = RuleContext<typeof state>
    const ring = ({ state: { rung } }: Context, key: string): void => {
      rung.set(key, (rung.get(key) ?? 0) + 1)
      this.#fail(this.bugs.get(key))
    }
    const charge = ({ state: { results } }: Context, { label }: Work, result: EffectResult): void => {
      results.set((results.list({ reverse: true, limit: 1 })[0]?.key ?? 0) + 1, [label, result])
      this.#fail(this.bugs.get(label))
    }
    const plain = defineMachine({
      state,
      commands: {
        request: (context, [name, work, options]: [EffectName, Work, EffectOptions]) =>
          context.state[name](work, options),
        after: (context, [key, ms, name = 'alarm']: [string, number, ('alarm' | 'bell')?]) =>
          context.state[name].after(key, ms),
        at: (context, [key, date]: [string, Date]) => context.state.alarm.at(key, date),
        renew({ state: { alarm } }, [key, date]: [string, Date]) {
          alarm.cancel(key)
          alarm.at(key, date)
        }
      },
      timers: { alarm: ring, bell: ring },
      queries: { all: (context, name: 'results' | 'rung') => context.state[name].list() }
    })
    const { commands, queries } = plain
    const limited = { ...state, charge: effect<Work>({ attempts }) }
    const timers = { alarm: ring, bell: ring }
    const handlers = {
      charge: { handler: this.#handler, concurrency },
      mail: this.#handler,
      hook: { handler: this.#handler, concurrency: 1 }
    }
    const machine = defineMachine({ state: limited, commands, queries, timers, results: { charge } })
    this.leader = new ManualLeader(machine, handlers)
    this.withRule = this.leader.host
    this.withoutRule = this.leader.hostOf(plain, handlers)
    this.leader.advance(0)
  }

  get results(): [label: string, result: EffectResult][] {
    return (this.leader.query('all', 'results') as { value: never }[]).map(({ value }) => value)
  }

  /** How often the rule of each timer has committed. */
  get rung(): Record<string, number> {
    const rows = this.leader.query('all', 'rung') as { key: string; value: number }[]
    return Object.fromEntries(rows.map(({ key, value }) => [key, value]))
  }

  /** The stored keys of tasks and their records. */
  get remains(): string[] {
    return this.leader.keys.filter(key => !/^[rc]/.test(key))
  }

  /** By default, the label is also the id. */
  request(name: EffectName, work: Work, options: EffectOptions = { id: work.label }): void {
    this.leader.call('request', [name, work, options])
  }

  attemptsOf(label: string): number[] {
    return this.calls.filter(call => call.label === label).map(({ attempt }) => attempt)
  }

  list(name: EffectName, more: object = {}): ListingPage<ListedTask> {
    return this.leader.query('tasks', { kind: 'effect', name, ...more }, callKind.administration) as never
  }

  /** Lets time pass under one leader after the other. */
  failOver(count: number, eachMs = 0): void {
    for (let at = 0; at < count; at++) {
      this.leader.advance(eachMs)
      this.leader.failOver()
    }
  }

  /** A turn of a second costs the leader, with all that it has not committed. */
  #fail(how: Work['ends']): void {
    if (how === 'throw') throw new Error('declined', { cause: new Error('no funds') })
    if (how === undefined || this.#crashed === this.leader.executor) return
    this.#crashed = this.leader.executor
    this.leader.now += 1_000
    this.crashes.push(this.leader.now)
  }

  readonly #handler = ({ label, ms = 0, ends }: Work, attempt: EffectAttempt): unknown => ({
    // oxlint-disable-next-line unicorn/no-thenable -- a promise would not continue within `advance`
    then: (resolve: (value: unknown) => void, reject: (error: unknown) => void) => {
      this.calls.push({ ...attempt, label, at: this.leader.now })
      const cancel = this.leader.env.after(ms, () => {
        try {
          this.#fail(ends)
          resolve(this.valueFor(label))
        } catch (error) {
          reject(error)
        }
      })
      attempt.signal.addEventListener('abort', cancel)
    }
  })
}
