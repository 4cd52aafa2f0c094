// Candidates for the next step of shrinking: smaller or simpler cases, the largest steps first.

import { type FaultEvent, faultClasses } from '../faults/schedule.ts'
import { callKinds, type KvWorkloadOptions, registersMax } from '../workload/kv.ts'
import { type Case, writesAnything } from './case.ts'

/** Fewer clients, keys and kinds of calls, and longer rests between calls. */
export function* smallerWorkloads(found: Case, hasShape: boolean): Iterable<Case> {
  const { clients, workload = {} } = found
  for (const fewer of unique([1, 2, clients >> 1, clients - 1])) {
    if (fewer >= 1 && fewer < clients) yield { ...found, clients: fewer }
  }
  if (!hasShape) return
  const withShape = (shape: KvWorkloadOptions): Case => ({ ...found, workload: { ...workload, ...shape } })
  const { keys = registersMax, kinds = callKinds, restMs = 0 } = workload
  if (keys > 1) yield withShape({ keys: 1 })
  for (const part of [['put'], ['put', 'get'], ['put', 'get', 'cas']] as const) {
    if (part.length < kinds.length && part.every(kind => kinds.includes(kind))) yield withShape({ kinds: part })
  }
  for (const left of kinds) {
    const rest = kinds.filter(kind => kind !== left)
    if (writesAnything(rest)) yield withShape({ kinds: rest })
  }
  for (const longer of [2_000, 500, 150]) if (longer > restMs) yield withShape({ restMs: longer })
}

/** Shorter fault phases, without the faults after their end. */
export function* shorterSchedules(found: Case): Iterable<Case> {
  const { durationMs } = found
  for (const eighths of [0, 1, 2, 4, 6, 7]) {
    const less = Math.max(100, Math.floor((durationMs * eighths) / 800) * 100)
    if (less < durationMs) yield truncatedAt(found, less)
  }
}

/** The case with a fault phase of this length. */
export function truncatedAt(found: Case, durationMs: number): Case {
  return { ...found, durationMs, schedule: found.schedule.filter(({ at }) => at < durationMs) }
}

/** Smaller clusters, odd sizes first. Faults of removed nodes move to other ones. */
export function* smallerClusters(found: Case): Iterable<Case> {
  for (const nodes of unique([1, 3, 5, 7, found.nodes - 1])) {
    if (nodes < 1 || nodes >= found.nodes) continue
    const schedule = found.schedule.map(event =>
      typeof event.node === 'number' ? { ...event, node: event.node % nodes } : event
    )
    yield { ...found, nodes, schedule }
  }
}

/** The fault `at` with a fixed node instead of the leader, and with the first node if that is possible. */
export function* targetsOf(found: Case, at: number): Iterable<Case> {
  const event = found.schedule[at]!
  const nodes = event.node === 'leader' ? found.nodes : Math.min(1, event.node)
  for (let node = 0; node < nodes; node++) yield withEvent(found, at, { ...event, node })
}

/** The fault `position` with a shorter duration, earlier together with all later faults, and at a round time. */
export function* plainerTimes(found: Case, position: number): Iterable<Case> {
  const event = found.schedule[position]!
  const gap = event.at - (found.schedule[position - 1]?.at ?? 0)
  for (const ms of unique([0, roundDown(event.ms / 2), roundDown(event.ms)])) {
    if (ms < event.ms) yield withEvent(found, position, { ...event, ms })
  }
  for (const shorter of unique([0, roundDown(gap / 2)]))
    if (shorter < gap) yield earlier(found, position, gap - shorter)
  for (const step of [100, 10]) {
    const at = Math.floor(event.at / step) * step
    if (at < event.at) yield withEvent(found, position, { ...event, at })
  }
}

/** Moves all faults from `position` on, and the end of the fault phase, forward by `byMs`. */
function earlier(found: Case, position: number, byMs: number): Case {
  const schedule = found.schedule.map((event, at) => (at < position ? event : { ...event, at: event.at - byMs }))
  return { ...found, durationMs: Math.max(100, found.durationMs - byMs), schedule }
}

/** Rounds the length of the fault phase up to tenths of a second. */
export function* plainerDuration(found: Case): Iterable<Case> {
  const durationMs = Math.ceil(found.durationMs / 100) * 100
  if (durationMs > found.durationMs) yield { ...found, durationMs }
}

/** The fault `at` with a rounder amount. */
export function* plainerAmounts(found: Case, at: number): Iterable<Case> {
  const event = found.schedule[at]!
  const { amountMin, amountMax } = faultClasses[event.kind]
  if (event.amount === amountMin) return
  yield withEvent(found, at, { ...event, amount: amountMin })
  for (const step of [100, 10, 1, 0.5, 0.1, 0.01]) {
    if (isMultiple(event.amount, step)) return
    // Divides, because multiplying by a fraction gives no round number.
    const amount = Math.round(event.amount / step) / (1 / step)
    if (amount >= amountMin && amount <= amountMax) yield withEvent(found, at, { ...event, amount })
  }
}

/** The case with the fault at `position` replaced. Faults stay sorted by time. */
function withEvent(found: Case, position: number, event: FaultEvent): Case {
  return { ...found, schedule: found.schedule.with(position, event).toSorted((a, b) => a.at - b.at) }
}

function roundDown(value: number): number {
  const step = value >= 100 ? 100 : 10
  return Math.floor(value / step) * step
}

function isMultiple(value: number, step: number): boolean {
  return Number.isInteger(Math.round((value / step) * 1e6) / 1e6)
}

function unique<T>(values: readonly T[]): readonly T[] {
  return [...new Set(values)]
}
