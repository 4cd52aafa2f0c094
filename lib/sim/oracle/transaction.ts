// The expected result and changes of a command, computed in the simplest way from the state before it.
import type { ErrorCode } from '../../base/errors/errors.ts'
import type {
  DeleteRangeCommand,
  NumberCommand,
  PackedComparison,
  PutCommand,
  RangeOperation,
  Relation,
  TxnCommand,
  TxnOperation
} from '../../protocol/kv/commands.ts'
import { compareLeaseIds, compareSignedLeaseIds, type LeaseId } from '../../protocol/kv/fields.ts'
import { latinTextOf } from '../latin-text.ts'
import type { OracleEntry } from './history.ts'
import { notModelled } from './violation.ts'

/** The state before the command. */
export interface OracleState {
  /** The changes of the command get the next one. */
  readonly revision: number
  get(key: string): OracleEntry | null
  /** In key order. A null `to` means no upper end. */
  range(from: string, to: string | null): readonly OracleEntry[]
  /** Returns the lease of a key; 0 for none. */
  leaseOf(key: string): LeaseId
  hasLease(id: LeaseId): boolean
  /** Whether the entries that a query of an index has covered are the same as then. */
  isUnchanged(namespace: string, observation: Uint8Array): boolean
}

/** A change of one key; null deletes it. */
interface OracleWrite {
  readonly key: string
  readonly value: string | null
  /** The lease of the key; 0 for none. */
  readonly leaseId: LeaseId
}

export interface OracleResult {
  readonly succeeded: boolean
  /** The responses as the client returns them, except for the leases of entries. */
  readonly responses: readonly unknown[]
}

/** Thrown by commands that must be refused. They change nothing. */
export class OracleRefusal extends Error {
  readonly code: ErrorCode
  /** The entry that failed a condition; null if it is absent. */
  readonly current: OracleEntry | null

  constructor(code: ErrorCode, current: OracleEntry | null = null) {
    super(code)
    this.code = code
    this.current = current
  }
}

interface OracleResponse {
  /** In the form of the client, for a transaction an `OracleResult`. */
  readonly response: unknown
  readonly writes: readonly OracleWrite[]
  /** The leases that the command grants for its keys, by their ttls. */
  readonly granted: ReadonlyMap<number, LeaseId>
}

/** Executes an operation, or a transaction with all of its operations. `freeIds`: of the leases that it grants. */
export function execute(operation: TxnOperation, before: OracleState, freeIds: Iterator<LeaseId>): OracleResponse {
  const staged = new StagedState(before, freeIds)
  const response = operation.op === 'txn' ? staged.run(choose(operation, before)) : staged.respond(operation)
  return { response, writes: [...staged.writes.values()], granted: staged.granted }
}

/** A transaction after its comparisons, with its nested transactions. */
interface ResolvedTransaction {
  readonly succeeded: boolean
  readonly steps: readonly (Exclude<TxnOperation, TxnCommand> | ResolvedTransaction)[]
}

/** All comparisons, also those of nested transactions, use the state before the whole transaction. */
function choose({ compares, onTrue, onFalse }: TxnCommand, before: OracleState): ResolvedTransaction {
  const succeeded = compares.every(compare => holds(compare, before))
  const steps = (succeeded ? onTrue : onFalse).map(each => (each.op === 'txn' ? choose(each, before) : each))
  return { succeeded, steps }
}

function holds(compare: PackedComparison, before: OracleState): boolean {
  const { from, to, absentAsZero } = compare
  if (to === undefined || compare.target === 'observation') return entryHolds(compare, latinTextOf(from), before)
  const entries = before.range(latinTextOf(from), to === null ? null : latinTextOf(to))
  if (entries.length === 0 && absentAsZero === true) return entryHolds(compare, absentKey, before)
  return entries.every(({ key }) => entryHolds(compare, key, before))
}

/** No key is empty. */
const absentKey = ''

function entryHolds(
  { target, relation, operand, absentAsZero = false }: PackedComparison,
  key: string,
  before: OracleState
): boolean {
  const entry = before.get(key)
  if (target === 'value') {
    if (entry === null) return relation === 'ne' && !absentAsZero
    const other = latinTextOf(operand as Uint8Array)
    return orderHolds(relation, entry.value === other ? 0 : entry.value < other ? -1 : 1)
  }
  if (target === 'leaseId') {
    const compareIds = absentAsZero ? compareSignedLeaseIds : compareLeaseIds
    return orderHolds(relation, compareIds(before.leaseOf(key), operand as LeaseId))
  }
  if (target === 'observation') return before.isUnchanged(key, operand as Uint8Array)
  return orderHolds(relation, (entry?.[target] ?? 0) - (operand as number))
}

function orderHolds(relation: Relation, order: number): boolean {
  return { eq: order === 0, ne: order !== 0, lt: order < 0, gt: order > 0 }[relation]
}

interface WrittenRange {
  readonly from: string
  readonly to: string | null
  readonly mayRepeat: boolean
}

function isWithin(key: string, { from, to }: WrittenRange): boolean {
  return key >= from && (to === null || key < to)
}

/** The state with the changes that the operations have made so far. */
class StagedState {
  readonly writes = new Map<string, OracleWrite>()
  readonly granted = new Map<number, LeaseId>()
  readonly #before: OracleState
  readonly #freeIds: Iterator<LeaseId>
  /** The changed keys and ranges, and whether these were deletions with `mayRepeat`. */
  readonly #markedKeys = new Map<string, boolean>()
  readonly #markedRanges: WrittenRange[] = []

  constructor(before: OracleState, freeIds: Iterator<LeaseId>) {
    this.#before = before
    this.#freeIds = freeIds
  }

  run({ succeeded, steps }: ResolvedTransaction): OracleResult {
    return { succeeded, responses: steps.map(step => ('op' in step ? this.respond(step) : this.run(step))) }
  }

  respond(step: Exclude<TxnOperation, TxnCommand>): unknown {
    if (step.op === 'range') return this.#read(step)
    if (step.op === 'deleteRange') return { deleted: this.#deleteAll(step) }
    const key = latinTextOf(step.key)
    if (step.op !== 'get') this.#markWritten(key, 'mayRepeat' in step ? step.mayRepeat : false)
    const entry = this.#get(key)
    switch (step.op) {
      case 'get':
        return entry
      case 'put':
        this.#put(step, entry)
        return step.previous ? { previous: entry } : {}
      case 'delete':
        if (entry !== null) this.#write(key, null, 0)
        return { deleted: entry === null ? 0 : 1, ...(step.previous && { previous: entry }) }
      case 'append': {
        const value = (entry?.value ?? '') + latinTextOf(step.value)
        this.#write(key, value, this.#before.leaseOf(key))
        return { length: value.length }
      }
      case 'increment':
      case 'min':
      case 'max': {
        const value = numberAfter(step, entry?.value)
        if (step.op === 'increment' || String(value) !== entry?.value)
          this.#write(key, String(value), this.#before.leaseOf(key))
        return { value }
      }
      default:
        return notModelled(`the operation ${JSON.stringify(step satisfies never)}`)
    }
  }

  /** A key may be changed only once, except by deletions with `mayRepeat`. */
  #markWritten(key: string, mayRepeat: boolean): void {
    const isTaken = (other: boolean | undefined): boolean => other !== undefined && !(mayRepeat && other)
    const isInRange = this.#markedRanges.some(range => isWithin(key, range) && isTaken(range.mayRepeat))
    if (isInRange || isTaken(this.#markedKeys.get(key))) throw new OracleRefusal('BAD_REQUEST')
    this.#markedKeys.set(key, mayRepeat)
  }

  /** Ranges may overlap each other, but not keys that were changed. */
  #markRangeWritten(range: WrittenRange): void {
    for (const [key, mayRepeat] of this.#markedKeys)
      if (isWithin(key, range) && !(mayRepeat && range.mayRepeat)) throw new OracleRefusal('BAD_REQUEST')
    this.#markedRanges.push(range)
  }

  #put(step: PutCommand, entry: OracleEntry | null): void {
    const { leaseId = 0, ttlMs = 0, keepsValue = false, keepsLease = false } = step
    const key = latinTextOf(step.key)
    if ((keepsValue || keepsLease) && entry === null) throw new OracleRefusal('CONDITION_FAILED')
    if (leaseId !== 0 && !this.#before.hasLease(leaseId)) throw new OracleRefusal('LEASE_NOT_FOUND')
    if (ttlMs !== 0 && !this.granted.has(ttlMs)) this.granted.set(ttlMs, this.#freeIds.next().value)
    const lease = keepsLease ? this.#before.leaseOf(key) : (this.granted.get(ttlMs) ?? leaseId)
    this.#write(key, keepsValue ? entry!.value : latinTextOf(step.value), lease)
  }

  #read({ from, to, limit, reverse, keysOnly, countOnly }: RangeOperation): unknown {
    const all = this.#range(latinTextOf(from), to === null ? null : latinTextOf(to))
    const found = reverse ? all.toReversed() : all
    const entries = found.slice(0, limit === 0 ? undefined : limit)
    if (countOnly) return entries.length
    return {
      entries: entries.map(entry => (keysOnly ? { ...entry, value: null } : entry)),
      more: entries.length < found.length
    }
  }

  #deleteAll({ from, to, mayRepeat = false }: DeleteRangeCommand): number {
    const [first, end] = [latinTextOf(from), to === null ? null : latinTextOf(to)]
    this.#markRangeWritten({ from: first, to: end, mayRepeat })
    const entries = this.#range(first, end)
    for (const { key } of entries) this.#write(key, null, 0)
    return entries.length
  }

  #write(key: string, value: string | null, leaseId: LeaseId): void {
    this.writes.set(key, { key, value, leaseId })
  }

  #get(key: string): OracleEntry | null {
    const write = this.writes.get(key)
    if (write === undefined) return this.#before.get(key)
    if (write.value === null) return null
    const modRevision = this.#before.revision + 1
    const { createRevision = modRevision, version = 0 } = this.#before.get(key) ?? {}
    return { key, value: write.value, createRevision, modRevision, version: version + 1 }
  }

  #range(from: string, to: string | null): OracleEntry[] {
    const keys = new Set(this.#before.range(from, to).map(({ key }) => key))
    for (const key of this.writes.keys()) if (key >= from && (to === null || key < to)) keys.add(key)
    return [...keys].sort().flatMap(key => this.#get(key) ?? [])
  }
}

/** Numbers are stored as decimal text. */
function numberAfter({ op, by }: NumberCommand, value: string | undefined): number {
  const before = Number(value ?? (op === 'increment' ? 0 : by))
  const after = op === 'increment' ? before + by : op === 'min' ? Math.min(before, by) : Math.max(before, by)
  const isDecimal = value === undefined || String(before) === value
  if (!isDecimal || !Number.isSafeInteger(before) || !Number.isSafeInteger(after))
    throw new OracleRefusal('BAD_REQUEST')
  return after
}
