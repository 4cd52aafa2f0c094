// The permissions that each command needs, and whether those of a user suffice.
import { access } from '../../protocol/kv/auth.ts'
import type { Command, DeleteCommand, PutCommand, TxnOperation } from '../../protocol/kv/commands.ts'
import type { LeaseId } from '../../protocol/kv/fields.ts'
import type { IndexCommand } from '../../protocol/kv/indexes/commands.ts'
import { latinTextOf } from '../latin-text.ts'
import type { OracleLeases } from './leases.ts'
import { notModelled } from './violation.ts'

export interface OraclePermission {
  readonly access: number
  readonly from: string
  /** Undefined for the key `from` alone. Otherwise exclusive, and null for no end. */
  readonly to: string | null | undefined
}

interface Keys {
  readonly from: Uint8Array
  readonly to?: Uint8Array | null | undefined
}

const administration: OraclePermission = { access: access.admin, from: '', to: undefined }

export function permissionOf(kind: number, { from, to }: Keys): OraclePermission {
  return { access: kind, from: latinTextOf(from), to: to && latinTextOf(to) }
}

/** Returns what this user needs for a command. `OracleIndexes` judges the commands of indexes. */
export function permissionsFor(
  command: Exclude<Command, IndexCommand> | TxnOperation,
  user: string,
  leases: OracleLeases
): OraclePermission[] {
  const forLease = (id: LeaseId): OraclePermission[] =>
    leases.keysOf(id).map(from => ({ access: access.write, from, to: undefined }))
  switch (command.op) {
    case 'get':
      return [permissionOf(access.read, { from: command.key })]
    case 'range':
      return [permissionOf(access.read, command)]
    case 'put':
      return [...forWrite(command), ...forLease(command.leaseId ?? 0)]
    case 'delete':
      return forWrite(command)
    case 'deleteRange':
      return [permissionOf(access.write, command)]
    case 'increment':
    case 'min':
    case 'max':
    case 'append':
      return [access.read, access.write].map(kind => permissionOf(kind, { from: command.key }))
    case 'txn':
      return [
        ...command.compares.map(compare => permissionOf(access.read, compare)),
        ...[...command.onTrue, ...command.onFalse].flatMap(each => permissionsFor(each, user, leases))
      ]
    case 'grant':
      return []
    case 'renew':
      return command.leaseIds.flatMap(forLease)
    case 'revoke':
      return forLease(command.leaseId)
    case 'auth': {
      const { change } = command
      const isOwnToken = change.verb === 'tokenCreate' && (change.user ?? user) === user
      return isOwnToken || (change.verb === 'userPasswd' && change.name === user) ? [] : [administration]
    }
    case 'compact':
    case 'quota':
      return [administration]
    default:
      return notModelled(`the permissions of ${JSON.stringify(command satisfies never)}`)
  }
}

/** A condition reveals its entry, so it needs the permission to read. */
function forWrite({ key, previous, ifRevision, fencing }: PutCommand | DeleteCommand): OraclePermission[] {
  const revealed = [...(previous || ifRevision !== null ? [key] : []), ...(fencing == null ? [] : [fencing.key])]
  return [permissionOf(access.write, { from: key }), ...revealed.map(from => permissionOf(access.read, { from }))]
}

/** Whether the held permissions together cover the needed one, which has a single kind of access. */
export function grants(held: readonly OraclePermission[], needed: OraclePermission): boolean {
  const ranges = held.filter(each => (each.access & needed.access) !== 0)
  if (needed.access === access.admin) return ranges.length > 0
  const allows = (key: string): boolean => ranges.some(range => contains(range, key))
  if (!allows(needed.from) && /^\0[a-z]+\0[^\0]+\0/.test(needed.from)) notModelled('the permissions for locks')
  // A gap can begin only at the first key, or where a permission ends.
  const ends = ranges.flatMap(({ from, to = `${from}\0` }) => to ?? [])
  return [needed.from, ...ends.filter(key => contains(needed, key))].every(allows)
}

function contains({ from, to }: OraclePermission, key: string): boolean {
  return to === undefined ? key === from : key >= from && (to === null || key < to)
}
