// Error messages for commands that the state machine rejected, with the key, lease or limit concerned.
import { isBytes } from '../../base/bytes.ts'
import type { ErrorCode } from '../../base/errors/errors.ts'
import { quote, shorten } from '../../base/errors/message-text.ts'
import { commandOp, targets, touchedBytesMax, touchedKeysMax } from '../../protocol/kv/commands.ts'
import { valueBytesMax } from '../../protocol/kv/fields.ts'
import { readEntry } from '../../protocol/kv/queries.ts'
import { quotaUnits } from '../../protocol/kv/quotas.ts'
import type { MsgpackValue } from '../../protocol/msgpack.ts'
import { unpackResult } from '../results.ts'
import { decodeText } from '../values/encoding.ts'

/** The result of a rejected command. */
interface CommandFailure {
  /** The revision of the store at the time. */
  readonly revision: number
  readonly answer: Uint8Array | null
  /** Why an application's own state machine refused the command, in its own words. */
  readonly reason?: string
}

/**
 * @param command - Packed; that of an application's own state machine is no array. Keys are shown with their namespace.
 */
export function commandErrorText(code: ErrorCode, failure: CommandFailure, command: MsgpackValue): string {
  const { reason } = failure
  if (reason !== undefined) return reason
  if (code === 'SESSION_EXPIRED') return 'the cluster no longer knows the outcome of this write'
  return `not applied: ${reasonText(code, failure, command)}`
}

/** Returns such a text without the fate at its start. */
export const withoutFate = (message: string): string => message.replace(/^not applied: /, '')

function reasonText(code: ErrorCode, { revision, answer }: CommandFailure, command: MsgpackValue): string {
  const isOwn = !Array.isArray(command) && code !== 'TIMED_OUT'
  if (isOwn) return `the state machine returned ${code}`
  const fields = Array.isArray(command) ? (command as readonly MsgpackValue[]) : []
  const found = answer === null ? undefined : unpackResult(answer)[0]
  // The machine gives its reason where a change of users is not possible, or a user may not execute the command.
  if (typeof found === 'string') return found
  switch (code) {
    case 'CONDITION_FAILED':
      return conditionText(fields, found)
    case 'FENCED':
      return fencedText(fields)
    case 'LEASE_NOT_FOUND':
      return leaseText(fields)
    case 'TOO_LARGE':
      return tooLargeText(fields)
    case 'QUOTA_EXCEEDED':
      return quotaText(found)
    case 'COMPACTED':
      return `revision ${String(fields[1])} is compacted${found === undefined ? '' : `; the oldest readable revision is ${String(found)}`}`
    case 'FUTURE_REVISION':
      return `revision ${String(fields[1])} does not exist yet; the current one is ${revision}`
    case 'TIMED_OUT':
      return 'its timeout or its `notAfter` had passed, or `resolve` had cancelled it'
    case 'BAD_REQUEST':
      return badRequestText(fields)
    default:
      return `the state machine returned ${code}`
  }
}

/** @param found - The current entry; null if there is none, undefined if the response does not contain it. */
function conditionText(fields: readonly MsgpackValue[], found: MsgpackValue | undefined): string {
  const [op, key, ...rest] = fields
  const wanted = op === commandOp.put ? rest[1] : rest[0]
  const expected = wanted === 0 ? 'must not exist' : `must be at revision ${String(wanted)}`
  if (found === undefined) return `${shown(key)} ${expected}`
  const actual = found === null ? 'does not exist' : `is at revision ${readEntry(found).modRevision}`
  return `${shown(key)} ${expected}, but ${actual}`
}

function fencedText(fields: readonly MsgpackValue[]): string {
  const [key, token] = fields[0] === commandOp.put ? fields.slice(7) : fields.slice(4)
  return lostFenceText(key, token)
}

/** Why a write with this fencing key and token was not applied. */
export function lostFenceText(key: MsgpackValue | undefined, token: MsgpackValue | undefined): string {
  // The keys of locks, semaphores and elections begin with their kind and name.
  const [, kind, name] = textOf(key).split('\0')
  const held = kind === undefined || name === undefined ? shown(key) : `the ${shorten(kind, 20)} ${quote(name)}`
  return `${held} is no longer held with fencing token ${String(token)}`
}

function leaseText(fields: readonly MsgpackValue[]): string {
  const [op] = fields
  if (op === commandOp.txn) return 'a lease of the transaction does not exist or has ended'
  return `lease ${String(op === commandOp.put ? fields[5] : fields[1])} does not exist or has ended`
}

function badRequestText(fields: readonly MsgpackValue[]): string {
  const [op, key] = fields
  if (op !== commandOp.increment && op !== commandOp.min && op !== commandOp.max)
    return 'it changes a key more than once, changes a value that is not an integer, or is malformed'
  return notAnIntegerText(shown(key))
}

export function notAnIntegerText(quotedKey: string): string {
  return `the value of ${quotedKey} is not an integer, or the result would exceed ${Number.MAX_SAFE_INTEGER}`
}

function tooLargeText(fields: readonly MsgpackValue[]): string {
  const [op, key] = fields
  if (op === commandOp.append) return `the value of ${shown(key)} would exceed ${valueBytesMax} bytes`
  if (op === commandOp.put || op === commandOp.delete) {
    return `the previous entries of ${shown(key)} and of keys written with it exceed ${touchedBytesMax} bytes`
  }
  const limits = `it would read or change more than ${touchedKeysMax} keys or ${touchedBytesMax} bytes in one step`
  if (deletesOnlyRanges(fields)) return `${limits}: delete the range in pages, with \`atomic: false\` or --paged`
  const compares = op === commandOp.txn ? (key as readonly (readonly MsgpackValue[])[]) : []
  if (!compares.some(([target]) => target === targets.indexOf('observation') + 1)) return limits
  const rule = `a transaction that writes can count or read at most ${touchedKeysMax} entries of indexes`
  return `${limits}; ${rule}, so keep a larger count in a counter, with \`tx.increment\``
}

/** A namespace deletes its range with a transaction, which leaves out the reserved keys. */
function deletesOnlyRanges([op, , onTrue]: readonly MsgpackValue[]): boolean {
  if (op !== commandOp.txn) return op === commandOp.deleteRange
  const operations = onTrue as readonly (readonly MsgpackValue[])[]
  return operations.length > 0 && operations.every(([kind]) => kind === commandOp.deleteRange)
}

function quotaText(found: MsgpackValue | undefined): string {
  if (!Array.isArray(found)) return 'it would exceed a quota'
  const [prefix = null, unit, use, limit] = found as readonly MsgpackValue[]
  const what = quotaUnits[Number(unit) - 1] ?? 'units'
  const where = textOf(prefix) === '' ? 'all keys' : `the keys below ${shown(prefix)}`
  return `${where} would take ${String(use)} ${what}, and their quota is ${String(limit)}`
}

/** The key for a message, in one line. */
function shown(key: MsgpackValue | undefined): string {
  return quote(textOf(key))
}

function textOf(key: MsgpackValue | undefined): string {
  return isBytes(key) ? decodeText(key) : ''
}
