// What a user may do: the union of its roles, as sorted ranges of keys to read and to write.

import { access, type Permission, rootRole } from '../../../protocol/kv/auth.ts'
import { keyText } from '../../../protocol/kv/key-text.ts'
import { KeyRanges, rangeOfKey, type TextRange } from './key-ranges.ts'

export interface Rights {
  /** The name of the user, for messages; null for a request without a login or with one that is no longer valid. */
  readonly user: string | null
  /** Everything is allowed. */
  readonly root: boolean
  readonly admin: boolean
  readonly roles: readonly string[]
  readonly read: KeyRanges
  readonly write: KeyRanges
  /** The keys for which the user may declare and drop indexes. */
  readonly index: KeyRanges
}

const nothing = new KeyRanges([])
const everything = new KeyRanges([{ from: '', to: null }])

/** The permissions of a request whose user is unknown. */
export const unknownUser: Rights = {
  user: null,
  root: false,
  admin: false,
  roles: [],
  read: nothing,
  write: nothing,
  index: nothing
}

/** The permissions of the node itself, for its own work such as compaction. */
export const nodeItself: Rights = {
  user: '',
  root: true,
  admin: true,
  roles: [rootRole],
  read: everything,
  write: everything,
  index: everything
}

/** Combines the permissions of a user's `roles`, which are given by name. */
export function rightsOf(user: string, roles: ReadonlyMap<string, readonly Permission[]>): Rights {
  if (roles.has(rootRole)) return { ...nodeItself, user }
  const permissions = [...roles.values()].flat()
  return {
    user,
    root: false,
    admin: permissions.some(permission => permission.access === access.admin),
    roles: [...roles.keys()],
    read: rangesFor(permissions, access.read),
    write: rangesFor(permissions, access.write),
    index: rangesFor(permissions, access.index)
  }
}

function rangesFor(permissions: readonly Permission[], kind: number): KeyRanges {
  return new KeyRanges(permissions.filter(permission => (permission.access & kind) !== 0).map(textRangeOf))
}

/** `to` undefined: the key `from` alone. */
export function textRangeOf({ from, to }: Pick<Permission, 'from' | 'to'>): TextRange {
  return to === undefined ? rangeOfKey(keyText(from)) : { from: keyText(from), to: to === null ? null : keyText(to) }
}
