// The paths of etcd's API with JSON, and the call behind each.

const ofService = {
  KV: { range: 'Range', put: 'Put', deleterange: 'DeleteRange', txn: 'Txn', compaction: 'Compact' },
  Lease: {
    grant: 'LeaseGrant',
    revoke: 'LeaseRevoke',
    keepalive: 'LeaseKeepAlive',
    timetolive: 'LeaseTimeToLive',
    leases: 'LeaseLeases'
  },
  Maintenance: {
    status: 'Status',
    alarm: 'Alarm',
    defragment: 'Defragment',
    hash: 'HashKV',
    hashkv: 'HashKV',
    snapshot: 'Snapshot',
    'transfer-leadership': 'MoveLeader',
    downgrade: 'Downgrade'
  },
  Cluster: {
    'member/add': 'MemberAdd',
    'member/remove': 'MemberRemove',
    'member/update': 'MemberUpdate',
    'member/list': 'MemberList',
    'member/promote': 'MemberPromote'
  },
  Auth: {
    enable: 'AuthEnable',
    disable: 'AuthDisable',
    status: 'AuthStatus',
    authenticate: 'Authenticate',
    'user/add': 'UserAdd',
    'user/get': 'UserGet',
    'user/list': 'UserList',
    'user/delete': 'UserDelete',
    'user/changepw': 'UserChangePassword',
    'user/grant': 'UserGrantRole',
    'user/revoke': 'UserRevokeRole',
    'role/add': 'RoleAdd',
    'role/get': 'RoleGet',
    'role/list': 'RoleList',
    'role/delete': 'RoleDelete',
    'role/grant': 'RoleGrantPermission',
    'role/revoke': 'RoleRevokePermission'
  },
  Lock: { lock: 'Lock', unlock: 'Unlock' },
  Election: {
    campaign: 'Campaign',
    proclaim: 'Proclaim',
    leader: 'Leader',
    observe: 'Observe',
    resign: 'Resign'
  }
} as const satisfies Readonly<Record<string, Readonly<Record<string, string>>>>

/** Path below `/v3/` -> call. */
export const callOfPath: ReadonlyMap<string, string> = new Map<string, string>([
  ['watch', 'Watch/Watch'],
  ...Object.entries(ofService).flatMap(([service, calls]) =>
    Object.entries(calls).map(([path, call]) => [`${service.toLowerCase()}/${path}`, `${service}/${call}`] as const)
  ),
  // Paths of earlier versions of etcd.
  ['kv/lease/revoke', 'Lease/LeaseRevoke'],
  ['kv/lease/timetolive', 'Lease/LeaseTimeToLive'],
  ['kv/lease/leases', 'Lease/LeaseLeases']
])
