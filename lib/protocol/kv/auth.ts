// Users, roles, permissions and tokens, as msgpack arrays. Shared by client and machine.
//
// A change, one element of the array in a command record: [20, verb, argument, ...]
//    1 user add                [name, password hash | null]
//    2 user delete             [name]
//    3 user passwd             [name, password hash | null]
//    4 user grant role         [name, role]
//    5 user revoke role        [name, role]
//    6 role add                [name]
//    7 role delete             [name]
//    8 role grant permission   [name, access, from, to | 0 | null]
//    9 role revoke permission  [name, access, from, to | 0 | null]
//   10 enable                  []
//   11 disable                 []
//   12 token create            [name, user | null, hash, ttl ms, 1?]
//   13 token revoke            [name]
//   access: 1 read, 2 write, 3 both, 4 administration, which has no keys, and from machine version 5 on 8 indexing.
//   `to` 0: of the key `from`; null: no end.
//   `user` null: the user that sends the command. The 1 is there if a new password of the user ends the token.
// The answer: ["auth", revision of users and roles]; of a refused change: [reason].
// Changes require machine version 3.
// Requests, elements of a query (`queries.ts`)
//   [5]         status  -> [enabled, revision, number of users, of roles, of tokens, own name | null]
//   [6, name]   user    -> null | [name, has a password, [role, ...]]                 [6]  all -> [user, ...]
//   [7, name]   role    -> null | [name, [[access, from, to | 0 | null], ...]]        [7]  all -> [role, ...]
//   [8]         tokens  -> [[name, user, remaining ms], ...]
// A request that any node answers, in an admin frame (`protocol/admin.ts`), so that neither a password nor a token is
// ever in the log: ["secret", password] -> [password hash], and ["secret", null] -> [token hash, token], which is new.
import { isBytes } from '../../base/bytes.ts'
import { refuseInput } from '../../base/errors/errors.ts'
import type { MsgpackValue } from '../msgpack.ts'
import { malformedError, readKey, readKeyRange, readNumber } from './fields.ts'

/** All runtimes have it, but the types of the language do not. */
declare const TextEncoder: new () => { encode(text: string): Uint8Array }

export const authCommandOp = 20
export const authQueryOp = { status: 5, users: 6, roles: 7, tokens: 8 } as const
export const access = { read: 1, write: 2, admin: 4, index: 8 } as const

/** The role that may do everything. It always exists and cannot be changed. */
export const rootRole = 'root'
const tokenHashBytes = 32
/** u8 kind, 1 for scrypt · u8 logarithm of N · u8 r · u8 p · 16 B salt · 32 B hash */
const passwordHashBytes = 52
/** The most work that a password hash may ask of a node: 128 MiB and about half a second. */
const scryptMax = { logN: 17, r: 8, p: 4 } as const
const nameBytesMax = 128
const passwordBytesMax = 1_024

export interface Permission {
  /** Sum of the `access` numbers. */
  readonly access: number
  readonly from: Uint8Array
  /** Undefined: the key `from` alone. Else exclusive, null for no end. */
  readonly to: Uint8Array | null | undefined
}

export type AuthChange =
  | { readonly verb: 'userAdd' | 'userPasswd'; readonly name: string; readonly password: Uint8Array | null }
  | { readonly verb: 'userDelete' | 'roleAdd' | 'roleDelete' | 'tokenRevoke'; readonly name: string }
  | { readonly verb: 'userGrantRole' | 'userRevokeRole'; readonly name: string; readonly role: string }
  | {
      readonly verb: 'roleGrantPermission' | 'roleRevokePermission'
      readonly name: string
      readonly permission: Permission
    }
  | { readonly verb: 'enable' | 'disable' }
  | {
      readonly verb: 'tokenCreate'
      readonly name: string
      /** Null: the user that sends the command. */
      readonly user: string | null
      readonly hash: Uint8Array
      readonly ttlMs: number
      /** A new password of the user ends it, too. */
      readonly endsWithPassword?: boolean
    }

export type AuthVerb = AuthChange['verb']

/** In the order of their numbers on the wire, from 1. */
const authVerbs = [
  'userAdd',
  'userDelete',
  'userPasswd',
  'userGrantRole',
  'userRevokeRole',
  'roleAdd',
  'roleDelete',
  'roleGrantPermission',
  'roleRevokePermission',
  'enable',
  'disable',
  'tokenCreate',
  'tokenRevoke'
] as const satisfies readonly AuthVerb[]

export interface AuthCommand {
  readonly op: 'auth'
  readonly change: AuthChange
}

export const secretRequestName = 'secret'

export function packSecretRequest(password: string | null): readonly MsgpackValue[] {
  return [secretRequestName, password]
}

/**
 * True for answers that the audit log reports without decoding the command: it changed users, compacted the history, or
 * was refused with a reason. Only these answers are empty or begin with a string.
 */
export function isNotable(answer: Uint8Array): boolean {
  const [list, first = 0] = answer
  return list === 0x90 || (first >= 0xa0 && first <= 0xbf) || (first >= 0xd9 && first <= 0xdb)
}

export type AuthQuery =
  | { readonly op: 'authStatus' | 'authTokens' }
  /** `name` null: all of them. */
  | { readonly op: 'authUsers' | 'authRoles'; readonly name: string | null }

export function packAuthCommand({ change }: AuthCommand): MsgpackValue {
  return [authCommandOp, authVerbs.indexOf(change.verb) + 1, ...argumentsOf(change)]
}

function argumentsOf(change: AuthChange): MsgpackValue[] {
  switch (change.verb) {
    case 'userAdd':
    case 'userPasswd':
      return [change.name, change.password]
    case 'userGrantRole':
    case 'userRevokeRole':
      return [change.name, change.role]
    case 'roleGrantPermission':
    case 'roleRevokePermission':
      return [change.name, ...packPermission(change.permission)]
    case 'tokenCreate':
      return [change.name, change.user, change.hash, change.ttlMs, ...(change.endsWithPassword === true ? [1] : [])]
    case 'enable':
    case 'disable':
      return []
    default:
      return [change.name]
  }
}

/** `ttlOf` validates a ttl. @throws StrettoError BAD_REQUEST, TOO_LARGE */
export function readAuthCommand(fields: readonly MsgpackValue[], ttlOf: (value: MsgpackValue) => number): AuthCommand {
  const verb = authVerbs[readNumber(fields[1], 'a verb', 1) - 1]
  const [name = null, second = null, third = null, fourth = null, fifth = null] = fields.slice(2)
  if (verb === undefined) throw malformedError('a change of users that this version does not know')
  switch (verb) {
    case 'userAdd':
    case 'userPasswd':
      return { op: 'auth', change: { verb, name: readName(name), password: readPasswordHash(second) } }
    case 'userGrantRole':
    case 'userRevokeRole':
      return { op: 'auth', change: { verb, name: readName(name), role: readName(second) } }
    case 'roleGrantPermission':
    case 'roleRevokePermission':
      return { op: 'auth', change: { verb, name: readName(name), permission: readPermission(fields.slice(3)) } }
    case 'tokenCreate': {
      if (!isBytes(third) || third.length !== tokenHashBytes) throw malformedError('no hash of a token')
      const user = second === null ? null : readName(second)
      const [ttlMs, endsWithPassword] = [ttlOf(fourth), fifth === 1]
      return { op: 'auth', change: { verb, name: readName(name), user, hash: third, ttlMs, endsWithPassword } }
    }
    case 'enable':
    case 'disable':
      return { op: 'auth', change: { verb } }
    default:
      return { op: 'auth', change: { verb, name: readName(name) } }
  }
}

export function packPermission({ access: kinds, from, to }: Permission): MsgpackValue[] {
  return [kinds, from, to === undefined ? 0 : to]
}

/** @throws StrettoError BAD_REQUEST, TOO_LARGE */
export function readPermission([kinds, from, to]: readonly MsgpackValue[]): Permission {
  const sum = readNumber(kinds, 'an access', 1)
  if (sum === access.admin) return { access: sum, from: new Uint8Array(0), to: undefined }
  if (sum > (access.read | access.write) && sum !== access.index)
    throw malformedError('an access that this version does not know')
  return to === 0 ? { access: sum, from: readKey(from), to: undefined } : { access: sum, ...readKeyRange(from, to) }
}

/** @throws StrettoError BAD_REQUEST for anything but a name of a user, role or token */
export function readName(value: MsgpackValue | undefined): string {
  // A colon ends the name in an Authorization header.
  if (typeof value === 'string' && value.length <= nameBytesMax && /^[^\s:\p{C}]+$/u.test(value)) return value
  const rule = `1 to ${nameBytesMax} characters without spaces, colons and control characters`
  refuseInput(`invalid name; write ${rule}`)
}

/** @throws StrettoError BAD_REQUEST */
export function readPassword(value: unknown): string {
  if (typeof value !== 'string') refuseInput('the password must be a string, or null for none')
  const rule = `a password must have 1 to ${passwordBytesMax} bytes`
  if (value.length > 2 * passwordBytesMax) refuseInput(rule)
  const { length } = new TextEncoder().encode(value)
  if (length >= 1 && length <= passwordBytesMax) return value
  refuseInput(`${rule}; this one has ${length}`)
}

function readPasswordHash(value: MsgpackValue): Uint8Array | null {
  if (value === null) return null
  if (!isBytes(value) || value.length !== passwordHashBytes) throw malformedError('no hash of a password')
  const [kind, logN, r, p] = value
  const fits = kind === 1 && logN! >= 1 && logN! <= scryptMax.logN && r! >= 1 && r! <= scryptMax.r
  if (!fits || p! < 1 || p! > scryptMax.p) throw malformedError('a password hash of an unknown kind')
  return value
}

export function packAuthQuery(request: AuthQuery): MsgpackValue {
  if (!('name' in request)) return [request.op === 'authStatus' ? authQueryOp.status : authQueryOp.tokens]
  const op = request.op === 'authUsers' ? authQueryOp.users : authQueryOp.roles
  return request.name === null ? [op] : [op, request.name]
}

/** Null for a request of another kind. @throws StrettoError BAD_REQUEST */
export function readAuthQuery([op, name]: readonly MsgpackValue[]): AuthQuery | null {
  if (op === authQueryOp.status) return { op: 'authStatus' }
  if (op === authQueryOp.tokens) return { op: 'authTokens' }
  if (op !== authQueryOp.users && op !== authQueryOp.roles) return null
  return { op: op === authQueryOp.users ? 'authUsers' : 'authRoles', name: name === undefined ? null : readName(name) }
}
