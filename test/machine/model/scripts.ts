// A machine whose rules perform drawn scripts. The sequential model performs the same scripts on plain maps.
import {
  defineMachine,
  type EffectResult,
  effect,
  type RuleContext,
  refusal,
  shared,
  table,
  timer
} from '../../../lib/machine/machine.ts'
import type { Draws } from './draws.ts'

export const timerNames = ['alarm', 'bell'] as const
/** A mail has a derived id. The others have a few own ids and a rule for their results, and a sync has `again`. */
export const effectNames = ['mail', 'payment', 'sync'] as const
export const attemptsMax = 2
export type TimerName = (typeof timerNames)[number]
export type EffectName = (typeof effectNames)[number]

export interface Selection {
  readonly from: number
  readonly to: number
  readonly reverse: boolean
  readonly limit: number
}

export type Read =
  | { readonly kind: 'get'; readonly key: number }
  | { readonly kind: 'list' | 'rank'; readonly selection: Selection }
  | { readonly kind: 'due'; readonly name: TimerName; readonly key: number }

export type Operation =
  | Read
  | { readonly kind: 'add' | 'delete'; readonly key: number }
  | { readonly kind: 'seat'; readonly key: number; readonly seat: number }
  | { readonly kind: 'fill'; readonly bytes: number }
  | { readonly kind: 'at' | 'after' | 'cancel'; readonly name: TimerName; readonly key: number; readonly ms: number }
  | { readonly kind: 'request'; readonly name: EffectName; readonly key: number }

export interface Script {
  readonly id: string
  readonly operations: readonly Operation[]
  /** With `catch`, the rule catches all errors, which must not commit half of its work. */
  readonly ending: 'return' | 'catch' | 'refuse' | 'throw'
}

/** The date of a rule, and the result of each of its operations. */
export interface Trace {
  readonly date: number
  readonly seen: readonly unknown[]
}

type Occasion =
  | { readonly name: TimerName; readonly key: number; readonly due: number }
  | { readonly name: EffectName; readonly data: string; readonly result: EffectResult }

/** The run of a rule that no client has called. */
export type JournalEntry = Occasion & Trace

export const intendedBug = new Error('the script asks for a failure')
export const keyCount = 6

const state = {
  rows: table<{ count: number }, number>().indexed({ indexes: { count: ['count'] } }),
  seats: table<{ seat: number }, number>().indexed({ unique: { seat: ['seat'] } }),
  filler: table<Uint8Array>(),
  journal: table<JournalEntry, number>(),
  lengths: table<number>(),
  alarm: timer<number>(),
  bell: timer<number>(),
  mail: effect<string>(),
  payment: effect<string>({ attempts: attemptsMax }),
  sync: effect<string>({ attempts: attemptsMax })
}

/** Its index has the same order, but another definition, so it must be built anew. */
const otherRows = table<{ count: number; absent?: number }, number>().indexed({
  indexes: { count: ['count', 'absent'] }
})

type Context = RuleContext<typeof state>

/** Dates are multiples of `ms`, so that many timers share one. Some are in the past. */
export function roundedDate(date: number, ms: number): number {
  return ms === 0 ? date - 1_000 : Math.ceil(date / ms) * ms
}

/** A timer sets only timers with lower keys, so all chains end. */
export function operationsOn(occasion: Occasion): readonly Operation[] {
  const key = 'key' in occasion ? occasion.key : 2
  const all: Operation[] = [
    { kind: 'add', key },
    { kind: 'rank', selection: { from: 0, to: keyCount, reverse: false, limit: keyCount } },
    { kind: 'request', name: effectNames[key % effectNames.length]!, key: 0 },
    { kind: 'after', name: 'bell', key: key - 2, ms: 0 },
    { kind: 'cancel', name: 'alarm', key: 0, ms: 0 }
  ]
  return all.slice(0, key)
}

export function drawRead(draws: Draws): Read {
  const [kind, key] = [draws.pick(['get', 'list', 'rank', 'due']), draws.below(keyCount)]
  if (kind === 'get') return { kind, key }
  if (kind === 'due') return { kind, name: draws.pick(timerNames), key }
  const [from, to] = [draws.pick([0, key]), draws.pick([keyCount, draws.below(keyCount)])]
  return { kind, selection: { from, to, reverse: draws.chance(0.5), limit: draws.pick([1, 2, keyCount]) } }
}

export function drawScript(draws: Draws, id: string): Script {
  const operations = draws.several(4, (): Operation => {
    const kind = draws.pick([
      'read',
      'read',
      'add',
      'add',
      'delete',
      'at',
      'after',
      'cancel',
      'request',
      'request',
      'seat'
    ])
    const key = draws.below(keyCount)
    if (kind === 'read') return drawRead(draws)
    if (kind === 'add' || kind === 'delete') return { kind, key }
    if (kind === 'seat') return { kind, key, seat: draws.below(keyCount) }
    if (kind === 'request') return { kind, name: draws.pick(effectNames), key: key % 3 }
    return { kind, name: draws.pick(timerNames), key, ms: draws.pick([0, 10, 200, 200, 60_000]) }
  })
  if (draws.hasLargeRows && draws.chance(0.6)) operations.push({ kind: 'fill', bytes: draws.pick([70_000, 1_000_000]) })
  return { id, operations, ending: draws.chance(0.7) ? 'return' : draws.pick(['catch', 'refuse', 'refuse', 'throw']) }
}

const filler = new Uint8Array(1_000_000)

function performOne({ state, now }: Context, operation: Operation, label: string): unknown {
  switch (operation.kind) {
    case 'get':
      return state.rows.get(operation.key)?.count
    case 'list':
      return state.rows.list(operation.selection).map(({ key, value }) => [key, value.count])
    case 'rank': {
      const { from, reverse, limit } = operation.selection
      const rows = state.rows.by.count.list({ bounds: { count: { gte: from } }, reverse, limit })
      return rows.map(({ key, value }) => [key, value.count])
    }
    case 'seat':
      return state.seats.set(operation.key, { seat: operation.seat })
    case 'due':
      return state[operation.name].get(operation.key)?.getTime()
    case 'add':
      return state.rows.set(operation.key, { count: (state.rows.get(operation.key)?.count ?? 0) + 1 })
    case 'delete':
      return state.rows.delete(operation.key)
    case 'fill':
      return state.filler.set('all', filler.subarray(0, operation.bytes))
    case 'at':
      return state[operation.name].at(operation.key, new Date(roundedDate(+now, operation.ms)))
    case 'after':
      return state[operation.name].after(operation.key, operation.ms)
    case 'cancel':
      return state[operation.name].cancel(operation.key)
    case 'request':
      if (operation.name === 'mail') return state.mail(label)
      return state[operation.name](label, { id: `${operation.key}`, again: operation.name === 'sync' })
  }
}

function perform(context: Context, id: string, operations: readonly Operation[]): Trace {
  return { date: +context.now, seen: operations.map((each, at) => performOne(context, each, `${id}.${at}`)) }
}

function readAll(context: object, reads: readonly Read[]): unknown {
  try {
    return reads.map(read => performOne(context as Context, read, ''))
  } catch {
    return 'a query that has caught the fault of a read must not answer'
  }
}

const readShared = shared(readAll)

/** @param onRun - Lets a rule take time. */
export function scriptedMachine(draws: Draws, onRun: () => void) {
  const record = (context: Context, occasion: Occasion): void => {
    const { journal, lengths } = context.state
    const position = lengths.get('journal') ?? 0
    onRun()
    lengths.set('journal', position + 1)
    journal.set(position, { ...occasion, ...perform(context, `${position}`, operationsOn(occasion)) })
    if (draws.strikes('failing tasks', 0.2)) throw intendedBug
  }
  const changed: {} = draws.strikes('changed indexes', 0.5) ? { rows: otherRows } : {}
  return defineMachine({
    state: { ...state, ...changed },
    refusals: { AS_ASKED: refusal<Trace>() },
    commands: {
      run(context, { id, operations, ending }: Script) {
        onRun()
        try {
          const trace = perform(context, id, operations)
          if (ending === 'throw') throw intendedBug
          return ending === 'refuse' ? context.refuse('AS_ASKED', trace) : trace
        } catch (error) {
          if (ending !== 'catch') throw error
          return null
        }
      }
    },
    queries: {
      read: readAll,
      /** A viewer has access while the row with its number is absent. */
      view: ({ state }, [viewer, reads]: [number, readonly Read[]]) =>
        state.rows.get(viewer) === undefined ? readShared(reads) : 'denied',
      journal: ({ state }, from: number) => state.journal.list({ from }).map(({ value }) => value)
    },
    timers: {
      alarm: (context, key) => record(context, { name: 'alarm', key, due: +context.due }),
      bell: (context, key) => record(context, { name: 'bell', key, due: +context.due })
    },
    results: {
      payment: (context, data, result) => record(context, { name: 'payment', data, result }),
      sync: (context, data, result) => record(context, { name: 'sync', data, result })
    }
  })
}
