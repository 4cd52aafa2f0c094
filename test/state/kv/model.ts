// The reference model of the key-value store for unit tests, and random commands for the machine and the model.
import fc from 'fast-check'
import { numberOfCode } from '../../../lib/base/errors/errors.ts'
import type { Command, TxnOperation } from '../../../lib/protocol/kv/commands.ts'
import type { LeaseId } from '../../../lib/protocol/kv/fields.ts'
import { type MsgpackValue, unpack } from '../../../lib/protocol/msgpack.ts'
import type { OracleEntry } from '../../../lib/sim/oracle/history.ts'
import { OracleStore } from '../../../lib/sim/oracle/store.ts'
import { OracleRefusal, type OracleResult } from '../../../lib/sim/oracle/transaction.ts'
import type { CommandBatch, Outcomes } from '../../../lib/state/state-machine.ts'
import type { VersionOneCommand } from '../../helpers/machine/kv-writes.ts'
import { bytes, type Plain, plain, text } from './harness.ts'

/** The outcome of a command. The result has the layout of the wire format, with text for bytes. */
export type Said = readonly [status: number, revision: number, answer: unknown]

export interface ModelScan {
  readonly from: string
  readonly to: string | null
  readonly limit: number
  readonly reverse: boolean
  readonly keysOnly: boolean
}

/** The reference model of the simulator, with entries and results in the form of these tests. */
export class Model {
  readonly store = new OracleStore()

  get revision(): number {
    return this.store.revision
  }

  get(key: string, revision?: number): Plain | null {
    return plainEntry(this.store.history.get(key, revision))
  }

  /** In key order. A null `to` means no upper end. */
  range(from: string, to: string | null, revision?: number): Plain[] {
    return this.store.history.range(from, to, revision).map(entry => plainEntry(entry)!)
  }

  /** The result of a command in the form of the client, or its error. `id`: of a lease that it grants. */
  run(command: Command, id: LeaseId = 0, time = 0): { readonly response: unknown } | OracleRefusal {
    try {
      return { response: this.store.run(command, id, time) }
    } catch (error) {
      if (error instanceof OracleRefusal) return error
      throw error
    }
  }

  execute(command: Command, id: LeaseId = 0, time = 0): Said {
    const result = this.run(command, id, time)
    if ('response' in result) {
      const fields = fieldsOf(command, result.response)
      const grants = command.op === 'put' && (command.ttlMs ?? 0) !== 0
      return [0, this.revision, grants ? [(fields as readonly unknown[] | null)?.[0] ?? null, id] : fields]
    }
    const isCondition = result.code === 'CONDITION_FAILED' && (command.op === 'put' || command.op === 'delete')
    return [numberOfCode(result.code), this.revision, isCondition ? [plainEntry(result.current)] : null]
  }

  /** A limit of 0 means no limit. */
  scan({ from, to, limit, reverse, keysOnly }: ModelScan): Plain[] {
    const found = this.range(from, to)
    if (reverse) found.reverse()
    const entries = limit === 0 ? found : found.slice(0, limit)
    return keysOnly ? entries.map(entry => ({ ...entry, value: null })) : entries
  }
}

export function plainEntry(entry: OracleEntry | null): Plain | null {
  if (entry === null) return null
  const { key, value, createRevision: create, modRevision: mod, version } = entry
  return { key, value, create, mod, version }
}

/** The result fields of a command in the wire format; null for none. */
function fieldsOf(command: Command, response: unknown): unknown {
  if (command.op === 'renew') return response
  if (command.op === 'grant') return Object.values(response as object)
  if (command.op === 'revoke') return [(response as { readonly deleted: number }).deleted]
  if (!isOperation(command)) return null
  const fields = stepFields(command, response)
  if (command.op === 'put' && !command.previous) return null
  return command.op === 'txn' || command.op === 'delete' ? fields : [fields]
}

function isOperation(command: Command): command is Command & TxnOperation {
  return !['compact', 'auth', 'quota'].includes(command.op)
}

/** The result of an operation of a transaction in the wire format. */
function stepFields(step: TxnOperation, response: unknown): unknown {
  if (step.op === 'get') return plainEntry(response as OracleEntry | null)
  if (step.op === 'txn') {
    const { succeeded, responses } = response as OracleResult
    const steps = succeeded ? step.onTrue : step.onFalse
    return [succeeded ? 1 : 0, steps.map((each, at) => stepFields(each, responses[at]))]
  }
  if (step.op === 'range') {
    if (step.countOnly) return response
    const { entries, more } = response as { readonly entries: readonly OracleEntry[]; readonly more: boolean }
    return [more ? 1 : 0, ...entries.map(plainEntry)]
  }
  const { previous = null, ...rest } = response as { readonly previous?: OracleEntry | null }
  if (step.op === 'put') return plainEntry(previous)
  const [number] = Object.values(rest)
  return step.op === 'delete' ? [number, plainEntry(previous)] : number
}

/** The outcomes of a machine in the same form, one for each command; null if it was skipped. */
export function said(batch: CommandBatch, outcomes: Outcomes): (Said | null)[] {
  if (outcomes.each === null) return Array.from({ length: batch.count }, (_, at) => [0, outcomes.revision + at, null])
  return outcomes.each.map(each => (each === null ? null : [each.status, each.revision, answerOf(each.answer)]))
}

function answerOf(answer: Uint8Array | null): unknown {
  return answer === null ? null : spelled(unpack(answer))
}

/** Converts arrays to entries, and bytes to text. */
function spelled(part: MsgpackValue): unknown {
  if (!Array.isArray(part)) return part instanceof Uint8Array ? text(part) : part
  const isEntry = part.length === 6 && part[0] instanceof Uint8Array
  return isEntry ? plain(part) : (part as MsgpackValue[]).map(spelled)
}

/** Few keys: some are prefixes of others, and some have bytes that UTF-16 orders differently. */
export const keyArbitrary = fc.constantFrom('a', 'a\0', 'a\0\x01', 'ab', 'b', '\xff', '\0', 'c\x80', 'n', 'm')

export const valueArbitrary = fc.oneof(
  { weight: 4, arbitrary: fc.string({ unit: 'binary-ascii', maxLength: 12 }) },
  { weight: 2, arbitrary: fc.integer({ min: -20, max: 20 }).map(String) },
  {
    weight: 1,
    arbitrary: fc.constantFrom('9007199254740991', '-9007199254740991', '9007199254740992', '007', '-0', '')
  }
)
const conditionArbitrary = fc.option(fc.oneof(fc.constant(0), fc.integer({ min: 1, max: 40 })), { freq: 2 })

export const commandArbitrary: fc.Arbitrary<VersionOneCommand> = fc.oneof(
  {
    weight: 5,
    arbitrary: fc.record({
      op: fc.constant('put' as const),
      key: keyArbitrary.map(bytes),
      value: valueArbitrary.map(bytes),
      ifRevision: fc.option(fc.oneof(fc.constant(0), fc.integer({ min: 1, max: 40 })), { freq: 3 }),
      previous: fc.boolean()
    })
  },
  {
    weight: 2,
    arbitrary: fc.record({
      op: fc.constant('delete' as const),
      key: keyArbitrary.map(bytes),
      ifRevision: conditionArbitrary,
      previous: fc.boolean()
    })
  },
  {
    weight: 2,
    arbitrary: fc.record({
      op: fc.constant('increment' as const),
      key: keyArbitrary.map(bytes),
      by: fc.oneof(fc.integer({ min: -5, max: 5 }), fc.constantFrom(Number.MAX_SAFE_INTEGER, Number.MIN_SAFE_INTEGER))
    })
  }
)
