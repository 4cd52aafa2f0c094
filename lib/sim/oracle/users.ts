// The expected users, roles and tokens, computed from the log alone. No command changes a key that its user may not
// write at that position in the log, and no watch reports a key that its user may not read at that revision.

import { endOfTextPrefix } from '../../base/bytes.ts'
import { type AuthChange, access, rootRole } from '../../protocol/kv/auth.ts'
import type { Caller } from '../../protocol/record.ts'
import { latinTextOf } from '../latin-text.ts'
import { grants, type OraclePermission, permissionOf } from './permissions.ts'
import { OracleRefusal } from './transaction.ts'
import { check, notModelled } from './violation.ts'

interface OracleUser {
  readonly name: string
  readonly id: number
  /** The id of the command that has set the password; 0 without one. */
  passwordId: number
  readonly roles: Set<string>
}

interface OracleToken {
  readonly id: number
  readonly userId: number
  readonly hash: string
  readonly expiresAt: number
  readonly endsWithPassword: boolean
}

/** What holds from one change to the next. All maps go by name. */
interface AuthState {
  /** Revision of the store at the change. */
  readonly since: number
  enabled: boolean
  readonly users: Map<string, OracleUser>
  /** Without the role `root`, which cannot be changed. */
  readonly roles: Map<string, readonly OraclePermission[]>
  readonly tokens: Map<string, OracleToken>
}

interface ChangeContext {
  /** The id of the user, password or token that the change creates. */
  readonly id: number
  readonly time: number
  readonly caller: Caller | null
}

/** The users and permissions of the reference model. */
export class OracleUsers {
  readonly #history: AuthState[] = [{ since: 0, enabled: false, users: new Map(), roles: new Map(), tokens: new Map() }]

  /** Executes a change at this revision of the store. @throws OracleRefusal */
  execute(change: AuthChange, context: ChangeContext, revision: number): void {
    const state = { ...structuredClone(this.#now), since: revision }
    endTokens(state, ({ expiresAt }) => expiresAt < context.time)
    applyChange(state, change, context)
    refuseUnless(!state.enabled || [...state.users.values()].some(({ roles }) => roles.has(rootRole)))
    this.#history.push(state)
  }

  /** Whether permissions apply to a caller. They never apply to the nodes themselves. */
  restricts(caller: Caller | null): boolean {
    return this.#now.enabled && caller?.user !== 0
  }

  /** Returns the name of the caller's user; null unless its login is valid at this time. */
  authenticate(caller: Caller | null, time: number): string | null {
    const user = userOf(this.#now, caller)
    if (user === undefined) return null
    const tokens = [...this.#now.tokens.values()].filter(each => each.userId === user.id && time <= each.expiresAt)
    // A login by certificate has the credential 0.
    return [0, user.passwordId, ...tokens.map(({ id }) => id)].includes(caller!.credential) ? user.name : null
  }

  /** A watch of this user has reported a change of the key at this revision. */
  watched(name: string, key: string, revision: number): void {
    check(this.has(name, { access: access.read, from: key, to: undefined }, this.versionAt(revision)), 'IR2', () => {
      return `${name} gets a change of ${key} at revision ${revision} without permission to read it`
    })
  }

  /** The number of changes that precede this revision in the log. A replica that has the revision knows all of them. */
  versionAt(revision: number): number {
    return this.#history.findLastIndex(({ since }) => since < revision)
  }

  /** The number of changes so far. */
  get version(): number {
    return this.#history.length - 1
  }

  /** Whether the user has this kind of access to all keys with a prefix. */
  may(name: string, kind: number, prefix: string, version = this.version): boolean {
    return this.has(name, { access: kind, from: prefix, to: endOfTextPrefix(prefix) }, version)
  }

  has(name: string, needed: OraclePermission, version = this.version): boolean {
    const { enabled, users, roles } = this.#history[version]!
    const own = [...(users.get(name)?.roles ?? [])]
    if (!enabled || own.includes(rootRole)) return true
    const held = own.flatMap(role => roles.get(role)!)
    return grants(held, needed)
  }

  get #now(): AuthState {
    return this.#history.at(-1)!
  }
}

/** @throws OracleRefusal */
function applyChange(state: AuthState, change: AuthChange, context: ChangeContext): void {
  const { users, roles, tokens } = state
  const { id } = context
  switch (change.verb) {
    case 'userAdd':
      refuseUnless(!users.has(change.name))
      users.set(change.name, { name: change.name, id, passwordId: change.password === null ? 0 : id, roles: new Set() })
      return
    case 'userDelete':
      endTokens(state, ({ userId }) => userId === users.get(change.name)?.id)
      return refuseUnless(users.delete(change.name))
    case 'userPasswd': {
      const user = existing(users.get(change.name))
      user.passwordId = change.password === null ? 0 : id
      return endTokens(state, ({ userId, endsWithPassword }) => userId === user.id && endsWithPassword)
    }
    case 'userGrantRole':
      refuseUnless(change.role === rootRole || roles.has(change.role))
      existing(users.get(change.name)).roles.add(change.role)
      return
    case 'userRevokeRole':
      return refuseUnless(existing(users.get(change.name)).roles.delete(change.role))
    case 'roleAdd':
      refuseUnless(change.name !== rootRole && !roles.has(change.name))
      roles.set(change.name, [])
      return
    case 'roleDelete':
      for (const user of users.values()) user.roles.delete(change.name)
      return refuseUnless(roles.delete(change.name))
    case 'roleGrantPermission':
    case 'roleRevokePermission':
      return changePermission(state, change)
    case 'enable':
    case 'disable':
      state.enabled = change.verb === 'enable'
      return
    case 'tokenCreate':
      return createToken(state, change, context)
    case 'tokenRevoke':
      return refuseUnless(tokens.delete(change.name))
    default:
      return notModelled(`the change ${JSON.stringify(change satisfies never)}`)
  }
}

/** A role has at most one permission to read or write the same keys, so a grant replaces an earlier one. */
function changePermission({ roles }: AuthState, change: Extract<AuthChange, { readonly permission: unknown }>): void {
  const named = permissionOf(change.permission.access, change.permission)
  const kindOf = (each: OraclePermission): number => each.access | access.read | access.write
  const before = existing(roles.get(change.name))
  const others = before.filter(
    each => each.from !== named.from || each.to !== named.to || kindOf(each) !== kindOf(named)
  )
  const isGrant = change.verb === 'roleGrantPermission'
  refuseUnless(isGrant || others.length < before.length)
  roles.set(change.name, isGrant ? [...others, named] : others)
}

function createToken(
  state: AuthState,
  change: Extract<AuthChange, { readonly verb: 'tokenCreate' }>,
  { id, time, caller }: ChangeContext
): void {
  const { name, user, ttlMs, endsWithPassword = false } = change
  const hash = latinTextOf(change.hash)
  const owner = existing(user === null ? userOf(state, caller) : state.users.get(user))
  refuseUnless(!state.tokens.has(name) && ![...state.tokens.values()].some(token => token.hash === hash))
  state.tokens.set(name, { id, userId: owner.id, hash, expiresAt: time + ttlMs, endsWithPassword })
}

function endTokens({ tokens }: AuthState, ends: (token: OracleToken) => boolean): void {
  for (const [name, token] of tokens) if (ends(token)) tokens.delete(name)
}

function userOf({ users }: AuthState, caller: Caller | null): OracleUser | undefined {
  return [...users.values()].find(({ id }) => id === caller?.user)
}

function existing<T>(found: T | undefined): T {
  refuseUnless(found !== undefined)
  return found!
}

function refuseUnless(condition: boolean): void {
  if (!condition) throw new OracleRefusal('CONDITION_FAILED')
}
