// A machine whose rules perform drawn scripts. The sequential model performs the same scripts on plain maps.
//
// The machine has two of everything, with equal keys, ids, fields and inputs. One name of each pair begins with the
// other. So code that finds something by only a part of its identity gets the wrong one.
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

export const tableNames = ['rows', 'rows2'] as const
export const uniqueFields = ['seat', 'seat2'] as const
export const commandNames = ['run', 'run2'] as const
export const timerNames = ['alarm', 'alarm2'] as const
/** A mail has a derived id. The others have a few own ids and a rule for their results, and a sync has `again`. */
export const effectNames = ['mail', 'payment', 'sync', 'mail2'] as const
/** The ways in which a rule fails after all its operations. */
export const mistakes = ['throw', 'change without set', 'unsendable result', 'too many bytes'] as const
export const attemptsMax = 2
export type TableName = (typeof tableNames)[number]
export type UniqueField = (typeof uniqueFields)[number]
export type Row = { count: number } & { [Field in UniqueField]?: number | null }
export type TimerName = (typeof timerNames)[number]
export type EffectName = (typeof effectNames)[number]

export interface Selection {
  readonly from: number
  readonly to: number
  readonly reverse: boolean
  readonly limit: number
}

export type Read =
  | { readonly kind: 'get'; readonly table: TableName; readonly key: number }
  | { readonly kind: 'list' | 'rank' | 'count'; readonly table: TableName; readonly selection: Selection }
  | { readonly kind: 'find'; readonly table: TableName; readonly field: UniqueField; readonly seat: number }
  | { readonly kind: 'due'; readonly name: TimerName; readonly key: number }

export type Operation =
  | Read
  | { readonly kind: 'add' | 'delete'; readonly table: TableName; readonly key: number }
  | {
      readonly kind: 'seat'
      readonly table: TableName
      readonly key: number
      readonly field: UniqueField
      readonly seat: number | null
    }
  | { readonly kind: 'fill'; readonly bytes: number }
  | { readonly kind: 'at' | 'after' | 'cancel'; readonly name: TimerName; readonly key: number; readonly ms: number }
  | { readonly kind: 'request'; readonly name: EffectName; readonly key: number }

export interface Script {
  readonly id: string
  readonly operations: readonly Operation[]
  /** With `catch`, the rule catches all errors, which must not commit half of its work. */
  readonly ending: 'return' | 'catch' | 'refuse' | (typeof mistakes)[number]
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

const rows = table<Row, number>().indexed({
  indexes: { count: ['count'] },
  unique: { seat: ['seat'], seat2: ['seat2'] }
})

const state = {
  rows,
  rows2: rows,
  filler: table<Uint8Array>(),
  journal: table<JournalEntry, number>(),
  lengths: table<number>(),
  alarm: timer(),
  alarm2: timer(),
  mail: effect<string>(),
  mail2: effect<string>(),
  payment: effect<string>({ attempts: attemptsMax }),
  sync: effect<string>({ attempts: attemptsMax })
}

/** Its indexes give the same answers, but two of them have other definitions, so they must be built anew. */
const otherRows = table<Row & { absent?: number }, number>().indexed({
  indexes: { count: ['count', 'absent'] },
  unique: { seat: ['seat'], seat2: ['-seat2'] }
})

type Context = RuleContext<typeof state>

export function hasDerivedId(name: EffectName): boolean {
  return name.startsWith('mail')
}

export function allRowsOf(table: TableName): Read {
  return { kind: 'rank', table, selection: { from: 0, to: keyCount, reverse: false, limit: keyCount } }
}

/** Dates are multiples of `ms`, so that many timers share one. Some are in the past. */
export function roundedDate(date: number, ms: number): number {
  return ms === 0 ? date - 1_000 : Math.ceil(date / ms) * ms
}

/** A timer sets only timers with lower keys, so all chains end. */
export function operationsOn(occasion: Occasion): readonly Operation[] {
  const key = 'key' in occasion ? occasion.key : 2
  const table = occasion.name === 'alarm' || occasion.name === 'payment' ? 'rows' : 'rows2'
  const all: Operation[] = [
    { kind: 'add', table, key },
    allRowsOf(table),
    { kind: 'request', name: effectNames[key % 3]!, key: 0 },
    { kind: 'after', name: 'alarm2', key: key - 2, ms: 0 },
    { kind: 'cancel', name: 'alarm', key: 0, ms: 0 }
  ]
  return all.slice(0, key)
}

const filler = new Uint8Array(1_000_000)

function performOne({ state, now }: Context, operation: Operation, label: string): unknown {
  switch (operation.kind) {
    case 'get':
      return state[operation.table].get(operation.key)?.count
    case 'list':
      return state[operation.table].list(operation.selection).map(({ key, value }) => [key, value])
    case 'rank': {
      const { from, reverse, limit } = operation.selection
      const found = state[operation.table].by.count.list({ bounds: { count: { gte: from } }, reverse, limit })
      return found.map(({ key, value }) => [key, value.count])
    }
    case 'count': {
      const { from, limit } = operation.selection
      return state[operation.table].by.count.count({ bounds: { count: { gte: from } }, limit })
    }
    case 'find': {
      const { by } = state[operation.table]
      const { field, seat } = operation
      const found = field === 'seat' ? by.seat.list({ where: { seat } }) : by.seat2.list({ where: { seat2: seat } })
      return found.map(({ key }) => key)
    }
    case 'seat': {
      const row = state[operation.table].get(operation.key) ?? { count: 0 }
      return state[operation.table].set(operation.key, { ...row, [operation.field]: operation.seat })
    }
    case 'due':
      return state[operation.name].get(`${operation.key}`)?.getTime()
    case 'add': {
      const row = state[operation.table].get(operation.key)
      return state[operation.table].set(operation.key, { ...row, count: (row?.count ?? 0) + 1 })
    }
    case 'delete':
      return state[operation.table].delete(operation.key)
    case 'fill':
      return state.filler.set('all', filler.subarray(0, operation.bytes))
    case 'at':
      return state[operation.name].at(`${operation.key}`, new Date(roundedDate(+now, operation.ms)))
    case 'after':
      return state[operation.name].after(`${operation.key}`, operation.ms)
    case 'cancel':
      return state[operation.name].cancel(`${operation.key}`)
    case 'request':
      if (hasDerivedId(operation.name)) return state[operation.name](label)
      return state[operation.name](label, { id: `${operation.key}`, again: operation.name === 'sync' })
  }
}

function perform(context: Context, id: string, operations: readonly Operation[]): Trace {
  return { date: +context.now, seen: operations.map((each, at) => performOne(context, each, `${id}.${at}`)) }
}

function makeMistake({ state }: Context, mistake: (typeof mistakes)[number]): unknown {
  if (mistake === 'throw') throw intendedBug
  if (mistake === 'unsendable result') return makeMistake
  if (mistake === 'too many bytes') return ['one', 'other'].map(key => state.filler.set(key, filler))
  const row = { count: 0 }
  state.rows.set(keyCount, row)
  return row.count++
}

function readAll(context: object, reads: readonly Read[]): unknown {
  try {
    return reads.map(read => performOne(context as Context, read, ''))
  } catch {
    return 'a query that has caught the fault of a read must not answer'
  }
}

const readReversed = (context: object, reads: readonly Read[]): unknown => readAll(context, reads.toReversed())
const [sharedAll, sharedReversed] = [shared(readAll), shared(readReversed)]
/** Two answers with this padding use up the credit of a client's live query. */
export const padding = filler.subarray(0, 140_000)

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
  const run = (context: Context, { id, operations, ending }: Script, refuse: (trace: Trace) => never): unknown => {
    onRun()
    try {
      const trace = perform(context, id, operations)
      if (ending === 'return' || ending === 'catch') return trace
      return ending === 'refuse' ? refuse(trace) : makeMistake(context, ending)
    } catch (error) {
      if (ending !== 'catch') throw error
      return null
    }
  }
  const changedNames = tableNames.filter(() => draws.strikes('changed indexes', 0.4))
  const changed: {} = Object.fromEntries(changedNames.map(name => [name, otherRows]))
  return defineMachine({
    state: { ...state, ...changed },
    refusals: { RUN: refusal<Trace>(), RUN2: refusal<Trace>(), DENIED: refusal() },
    commands: {
      run: (context, script: Script) => run(context, script, trace => context.refuse('RUN', trace)),
      run2: (context, script: Script) => run(context, script, trace => context.refuse('RUN2', trace))
    },
    queries: {
      read: readAll,
      read2: readReversed,
      padded: (context, reads: readonly Read[]) => [readAll(context, reads), padding],
      /** A viewer has access while the row with its number is absent. */
      view: ({ state }, [viewer, reads]: [number, readonly Read[]]) =>
        state.rows.get(viewer) === undefined ? sharedAll(reads) : 'DENIED',
      view2: ({ state, refuse }, [viewer, reads]: [number, readonly Read[]]) =>
        state.rows2.get(viewer) === undefined ? sharedReversed(reads) : refuse('DENIED'),
      journal: ({ state }, from: number) => state.journal.list({ from }).map(({ value }) => value)
    },
    timers: {
      alarm: (context, key) => record(context, { name: 'alarm', key: Number(key), due: +context.due }),
      alarm2: (context, key) => record(context, { name: 'alarm2', key: Number(key), due: +context.due })
    },
    results: {
      payment: (context, data, result) => record(context, { name: 'payment', data, result }),
      sync: (context, data, result) => record(context, { name: 'sync', data, result })
    }
  })
}
