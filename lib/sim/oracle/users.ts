// The expected permissions of users, computed from the log alone. No command changes a key that its user may not write
// at that position in the log, and no watch reports a key that its user may not read at that revision.

import { isBytes } from '../../base/bytes.ts'
import { type AuthChange, access, type Permission, rootRole } from '../../protocol/kv/auth.ts'
import type { Caller } from '../../protocol/record.ts'
import { latinTextOf } from '../latin-text.ts'
import { check } from './violation.ts'

interface OracleUser {
  readonly name: string
  readonly id: number
  readonly roles: ReadonlySet<string>
}

/** The permissions that hold from one change of users to the next. */
interface OracleRights {
  /** Revision of the store at the change. */
  readonly since: number
  readonly enabled: boolean
  readonly users: ReadonlyMap<string, OracleUser>
  readonly roles: ReadonlyMap<string, readonly Permission[]>
}

/** The users and permissions of the reference model. */
export class OracleUsers {
  readonly #history: OracleRights[] = [{ since: 0, enabled: false, users: new Map(), roles: new Map() }]

  /** Executes a change that the machine has executed. `id`: of a user that it adds. `revision`: of the store. */
  execute(change: AuthChange, id: number, revision: number): void {
    const { enabled, users: before, roles: rolesBefore } = this.#now
    const users = new Map(before)
    const roles = new Map(rolesBefore)
    const user = 'name' in change ? users.get(change.name) : undefined
    let isEnabled = enabled
    switch (change.verb) {
      case 'userAdd':
        users.set(change.name, { name: change.name, id, roles: new Set() })
        break
      case 'userDelete':
        users.delete(change.name)
        break
      case 'userGrantRole':
        users.set(change.name, { ...user!, roles: new Set([...user!.roles, change.role]) })
        break
      case 'userRevokeRole':
        users.set(change.name, { ...user!, roles: new Set([...user!.roles].filter(role => role !== change.role)) })
        break
      case 'roleAdd':
        roles.set(change.name, [])
        break
      case 'roleDelete':
        roles.delete(change.name)
        break
      case 'roleGrantPermission':
        roles.set(change.name, [...roles.get(change.name)!, change.permission].map(copyOf))
        break
      case 'enable':
      case 'disable':
        isEnabled = change.verb === 'enable'
        break
      default:
    }
    this.#history.push({ since: revision, enabled: isEnabled, users, roles })
  }

  /** A command of this user has changed these keys. */
  changed(caller: Caller | null, keys: readonly string[]): void {
    const rights = this.#now
    if (!rights.enabled || caller?.user === 0) return
    const user = [...rights.users.values()].find(({ id }) => id === caller?.user)
    for (const key of keys) {
      check(user !== undefined && allows(rights, user, access.write, key), 'IR1', () => {
        return `${user?.name ?? 'an unknown user'} has changed ${key} without permission to write it`
      })
    }
  }

  /** A watch of this user has reported a change of the key at this revision. */
  watched(name: string, key: string, revision: number): void {
    const rights = this.#history.findLast(({ since }) => since < revision)!
    const user = rights.users.get(name)
    check(!rights.enabled || (user !== undefined && allows(rights, user, access.read, key)), 'IR2', () => {
      return `${name} gets a change of ${key} at revision ${revision} without permission to read it`
    })
  }

  /** The number of changes so far. */
  get version(): number {
    return this.#history.length - 1
  }

  /** Whether one permission gives the user, by name or id, this kind of access to all keys with a prefix. */
  may(nameOrId: string | number | undefined, kind: number, prefix: string, version = this.version): boolean {
    const { enabled, users, roles } = this.#history[version]!
    const user = [...users.values()].find(({ name, id }) => name === nameOrId || id === nameOrId)
    if (!enabled || user?.roles.has(rootRole) === true) return true
    const covers = ({ from, to }: Permission): boolean => {
      if (to === undefined || latinTextOf(from) > prefix) return false
      return to === null || latinTextOf(to).slice(0, prefix.length) > prefix
    }
    return [...(user?.roles ?? [])]
      .flatMap(name => roles.get(name) ?? [])
      .some(permission => (permission.access & kind) !== 0 && (kind === access.admin || covers(permission)))
  }

  get #now(): OracleRights {
    return this.#history.at(-1)!
  }
}

function allows({ roles }: OracleRights, user: OracleUser, kind: number, key: string): boolean {
  if (user.roles.has(rootRole)) return true
  return [...user.roles].some(name => {
    return (roles.get(name) ?? []).some(({ access: sum, from, to }) => {
      if ((sum & kind) === 0) return false
      return to === undefined
        ? key === latinTextOf(from)
        : key >= latinTextOf(from) && (to === null || key < latinTextOf(to))
    })
  })
}

/** The arguments of a change are views into its record. */
function copyOf({ access: sum, from, to }: Permission): Permission {
  return { access: sum, from: new Uint8Array(from), to: isBytes(to) ? new Uint8Array(to) : to }
}
