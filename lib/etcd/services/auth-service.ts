// etcd's Auth service: the users and roles of the store.
import { StrettoError } from '../../base/errors/errors.ts'
import { authPhrases } from '../../base/errors/parsed-texts.ts'
import type { AccessKind, Auth, CallOptions, PermissionInfo, PermissionKeys } from '../../client/client.ts'
import { endOfPrefix } from '../../client/values/encoding.ts'
import { type EtcdMethod, type EtcdMethods, unary } from '../endpoint.ts'
import { EtcdError, knownError } from '../errors.ts'
import { type NodeView, presentHeaderOf, type UserView } from '../node-view.ts'
import { settled } from '../store/settled.ts'
import {
  accessNames,
  authStatusResponse,
  nameRequest,
  passwordRequest,
  type permission,
  roleGrantRequest,
  roleRequest,
  roleResponse,
  roleRevokeRequest,
  userAddRequest,
  userGrantRequest,
  userListResponse,
  userResponse,
  userRevokeRequest
} from '../wire/admin-messages.ts'
import { authenticateRequest, authenticateResponse, headerOnly, nothing, type ValueOf } from '../wire/messages.ts'
import type { ProtobufMessage } from '../wire/protobuf.ts'

/** The role that always exists here. In etcd it has to be added. */
const rootRole = 'root'

export function authService(node: NodeView): EtcdMethods {
  const header = () => presentHeaderOf(node)
  const auth = () => node.db().auth
  const changing = <Request extends object>(
    request: ProtobufMessage<Request>,
    change: (auth: Auth, request: Request, options: CallOptions) => Promise<void>
  ): EtcdMethod =>
    unary(request, headerOnly, async (value, { timeout }) => {
      await explained(settled(node, timeout, (db, limit) => change(db.auth, value, { timeout: limit })))
      return { header: header() }
    })
  return {
    'Auth/AuthEnable': changing(nothing, (users, _, options) => users.enable(options)),
    'Auth/AuthDisable': changing(nothing, (users, _, options) => users.disable(options)),
    'Auth/AuthStatus': unary(nothing, authStatusResponse, async (_, { timeout }) => {
      const { enabled, revision } = await auth().status({ timeout })
      return { header: header(), enabled, authRevision: revision }
    }),
    'Auth/UserAdd': changing(userAddRequest, (users, { name, password, options: kind }, options) => {
      return users.addUser(userNamed(name), kind?.noPassword === true ? null : password, options)
    }),
    'Auth/UserGet': unary(nameRequest, userResponse, async ({ name }, { timeout }) => {
      const user = await auth().user(userNamed(name), { timeout })
      if (user === null) throw knownError('failedPrecondition', 'user name not found')
      return { header: header(), roles: user.roles }
    }),
    'Auth/UserList': unary(nothing, userListResponse, async (_, { timeout }) => {
      return { header: header(), users: (await auth().users({ timeout })).map(({ name }) => name) }
    }),
    'Auth/UserDelete': changing(nameRequest, (users, { name }, options) => users.deleteUser(userNamed(name), options)),
    'Auth/UserChangePassword': changing(passwordRequest, (users, { name, password }, options) => {
      return users.setPassword(userNamed(name), password, options)
    }),
    'Auth/UserGrantRole': changing(userGrantRequest, (users, { user, role }, options) => {
      return users.grantRole(userNamed(user), roleNamed(role), options)
    }),
    'Auth/UserRevokeRole': changing(userRevokeRequest, (users, { name, role }, options) => {
      return users.revokeRole(userNamed(name), roleNamed(role), options)
    }),
    'Auth/RoleAdd': changing(nameRequest, async (users, { name }, options) => {
      if (name !== rootRole) await users.addRole(roleNamed(name), options)
    }),
    'Auth/RoleGet': unary(roleRequest, roleResponse, async ({ role: name }, { timeout }) => {
      const role = await auth().role(roleNamed(name), { timeout })
      if (role === null) throw knownError('failedPrecondition', 'role name not found')
      return { header: header(), perm: role.permissions.flatMap(permissionOf) }
    }),
    'Auth/RoleList': unary(nothing, userResponse, async (_, { timeout }) => {
      return { header: header(), roles: (await auth().roles({ timeout })).map(({ name }) => name) }
    }),
    'Auth/RoleDelete': changing(roleRequest, (users, { role }, options) => users.deleteRole(roleNamed(role), options)),
    'Auth/RoleGrantPermission': changing(roleGrantRequest, (users, { name, perm }, options) => {
      if (perm === null) throw knownError('invalidArgument', 'permission not given')
      const { permType = 0, key = none, rangeEnd = none } = perm
      const kind = accessNames[permType]?.toLowerCase()
      if (kind === undefined) throw new EtcdError('invalidArgument', 'unknown type of a permission')
      return users.grantPermission(roleNamed(name), kind as AccessKind, keysOf(key, rangeEnd), options)
    }),
    'Auth/RoleRevokePermission': changing(roleRevokeRequest, (users, { role, key, rangeEnd }, options) => {
      return users.revokePermission(roleNamed(role), keysOf(key, rangeEnd), options)
    })
  }
}

/** The call that logs in. `logIn` resolves with null if the cluster needs none. */
export function authenticate(logIn: (name: string, password: string) => Promise<UserView | null>): EtcdMethod {
  return unary(authenticateRequest, authenticateResponse, async ({ name, password }, { timeout }) => {
    const node = await logIn(name, password).catch((error: unknown) => {
      const isWrong = error instanceof StrettoError && error.code === 'UNAUTHENTICATED'
      throw isWrong
        ? knownError('invalidArgument', 'authentication failed, invalid user ID or password', 'UNAUTHENTICATED')
        : error
    })
    // After exactly this answer, clients that have a password continue without it.
    if (node === null) throw knownError('failedPrecondition', 'authentication is not enabled')
    return { header: presentHeaderOf(node), token: await node.token(timeout) }
  })
}

const none = new Uint8Array(0)
/** etcd's marker for a range without an end. */
const noEnd = new Uint8Array(1)

function keysOf(key: Uint8Array, rangeEnd: Uint8Array): PermissionKeys {
  if (rangeEnd.length === 0) return { key }
  return rangeEnd.length === 1 && rangeEnd[0] === 0 ? { from: key } : { from: key, to: rangeEnd }
}

/** None for the permissions `admin` and `index`, which etcd does not have apart from the role `root`. */
function permissionOf(info: PermissionInfo): Partial<ValueOf<typeof permission>>[] {
  const permType = accessNames.findIndex(name => name.toLowerCase() === info.access)
  if (permType === -1) return []
  if (info.key !== undefined) return [{ permType, key: bytesOf(info.key) }]
  if (info.prefix === undefined)
    return [{ permType, key: bytesOf(info.from ?? none), rangeEnd: info.to === undefined ? noEnd : bytesOf(info.to) }]
  const key = bytesOf(info.prefix)
  return [{ permType, key, rangeEnd: endOfPrefix(key) ?? noEnd }]
}

function bytesOf(key: string | Uint8Array): Uint8Array {
  return typeof key === 'string' ? Buffer.from(key) : key
}

function userNamed(name: string): string {
  if (name === '') throw knownError('invalidArgument', 'user name is empty')
  return name
}

function roleNamed(name: string): string {
  if (name === '') throw knownError('invalidArgument', 'role name is empty')
  return name
}

/** The reasons of the state machine, in etcd's words. Names have no spaces, so that none can contain such a string. */
const reasons: readonly (readonly [pattern: string, error: EtcdError])[] = [
  [` user '\\S+' ${authPhrases.exists}$`, knownError('failedPrecondition', 'user name already exists')],
  [` user '\\S+' ${authPhrases.isMissing}$`, knownError('failedPrecondition', 'user name not found')],
  [` role '\\S+' ${authPhrases.exists}$`, knownError('failedPrecondition', 'role name already exists')],
  [` role '\\S+' ${authPhrases.isMissing}$`, knownError('failedPrecondition', 'role name not found')],
  [` ${authPhrases.lacksRole} `, knownError('failedPrecondition', 'role is not granted to the user')],
  [` ${authPhrases.lacksPermission} `, knownError('failedPrecondition', 'permission is not granted to the role')],
  [` ${authPhrases.hasNoRoot} `, knownError('failedPrecondition', 'root user does not have root role')],
  [` ${authPhrases.isFixed}$| ${authPhrases.isLastRoot} `, knownError('invalidArgument', 'invalid auth management')]
]

async function explained(change: Promise<void>): Promise<void> {
  try {
    await change
  } catch (error) {
    const isRefused = error instanceof StrettoError && error.code === 'CONDITION_FAILED'
    const known = isRefused ? reasons.find(([pattern]) => new RegExp(pattern).test(error.message)) : undefined
    throw known?.[1] ?? error
  }
}
