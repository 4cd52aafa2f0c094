// The commands in the log of the store, with each combination of optional fields that a node accepts.
import { t } from 'tap'
import { type AuthChange, access, type Permission } from '../../../lib/protocol/kv/auth.ts'
import {
  type Command,
  type PackedComparison,
  packCommand,
  relations,
  type TxnCommand,
  type TxnOperation
} from '../../../lib/protocol/kv/commands.ts'
import {
  type IndexDefinition,
  type IndexField,
  packDefinition,
  readDefinition
} from '../../../lib/protocol/kv/indexes/definition.ts'
import { pack } from '../../../lib/protocol/msgpack.ts'
import { readCommands } from '../../../lib/state/kv/commands/command-table.ts'
import { definitionOf } from '../../helpers/machine/index-requests.ts'
import { combinations, type FieldValues, offAndOn, testRoundTrips } from '../../helpers/round-trips.ts'

type Operation = Command | TxnOperation

const [empty, key, value, to] = [Buffer.of(), Buffer.from('key'), Buffer.from('value'), Buffer.from('to')]
const largeLeaseId = `${2n ** 62n}`
const fencing = { key: Buffer.from('lock'), token: 8 }
const passwordHash = new Uint8Array(52).fill(1)
const permission = combinations<Permission>({
  access: [access.read, access.write, access.read | access.write, access.index],
  from: [key],
  to: [undefined, to, null]
})
const name = ['name']

const changes: { [Verb in AuthChange['verb']]: FieldValues<Omit<AuthChange & { verb: Verb }, 'verb'>> } = {
  userAdd: { name, password: [null, passwordHash] },
  userPasswd: { name, password: [null, passwordHash] },
  userDelete: { name },
  userGrantRole: { name, role: ['role'] },
  userRevokeRole: { name, role: ['role'] },
  roleAdd: { name },
  roleDelete: { name },
  roleGrantPermission: { name, permission },
  roleRevokePermission: { name, permission },
  enable: {},
  disable: {},
  tokenCreate: {
    name,
    user: [null, 'user'],
    hash: [new Uint8Array(32).fill(2)],
    ttlMs: [5_000],
    endsWithPassword: [undefined, true]
  },
  tokenRevoke: { name }
}

const operations: { [Op in Exclude<Operation['op'], 'auth'>]: FieldValues<Omit<Operation & { op: Op }, 'op'>> } = {
  put: {
    key: [key],
    value: [empty, value],
    ifRevision: [null, 0, 7],
    previous: offAndOn,
    leaseId: [undefined, 9, largeLeaseId],
    ttlMs: [undefined, 5_000],
    fencing: [undefined, fencing],
    keepsValue: [undefined, true],
    keepsLease: [undefined, true]
  },
  delete: {
    key: [key],
    ifRevision: [null, 0, 7],
    previous: offAndOn,
    fencing: [undefined, fencing],
    mayRepeat: [undefined, true]
  },
  deleteRange: { from: [empty, key], to: [null, to], mayRepeat: [undefined, true] },
  increment: { key: [key], by: [0, -3] },
  min: { key: [key], by: [0, -3] },
  max: { key: [key], by: [0, -3] },
  append: { key: [key], value: [empty, value] },
  txn: { compares: [[]], onTrue: [[], [{ op: 'get', key }]], onFalse: [[], [{ op: 'append', key, value }]] },
  compact: { revision: [1, 2 ** 40] },
  grant: { ttlMs: [5_000], leaseId: [undefined, 9, largeLeaseId] },
  renew: { leaseIds: [[9], [9, largeLeaseId]] },
  revoke: { leaseId: [9, largeLeaseId] },
  quota: { prefix: [empty, key], bytesMax: [null, 0, 5], keysMax: [null, 0, 6] },
  declareIndex: { definition: [definitionOf('key', ['a'])], namespace: [key], stepWork: [1, 1_024] },
  dropIndex: { id: [2], isForced: offAndOn },
  rebuildIndex: { id: [2], isGuarded: [undefined, true] },
  get: { key: [key] },
  range: { from: [key], to: [null, to], limit: [0, 4], reverse: offAndOn, keysOnly: offAndOn, countOnly: offAndOn }
}

const defaults: Record<string, object> = {
  put: { leaseId: 0, ttlMs: 0, fencing: null, keepsValue: false, keepsLease: false },
  delete: { fencing: null, mayRepeat: false },
  deleteRange: { mayRepeat: false },
  grant: { leaseId: 0 },
  rebuildIndex: { isGuarded: false },
  tokenCreate: { endsWithPassword: false }
}

function throughLog<Kind extends Command>(command: Kind): Kind {
  return readCommands(pack([packCommand(command)]), 1)[0] as Kind
}

function needsTxn(operation: Operation): operation is TxnOperation {
  return (
    ['get', 'range'].includes(operation.op) || ['keepsValue', 'keepsLease', 'mayRepeat'].some(flag => flag in operation)
  )
}

function isAccepted(operation: Operation): boolean {
  if (operation.op !== 'put' && operation.op !== 'delete') return true
  if ((operation.ifRevision !== null || operation.fencing) && needsTxn({ ...operation })) return false
  if (operation.op === 'delete') return true
  const { leaseId, ttlMs, keepsLease, keepsValue } = operation
  return [leaseId, ttlMs, keepsLease].filter(Boolean).length <= 1 && !(keepsValue && operation.value.length > 0)
}

const emptyTxn: TxnCommand = { op: 'txn', compares: [], onTrue: [], onFalse: [] }

for (const [op, values] of Object.entries(operations)) {
  const all = combinations<Operation>({ op: [op], ...values } as FieldValues<Operation>).filter(isAccepted)
  const writeAndRead = (each: Operation) =>
    needsTxn(each) ? throughLog({ ...emptyTxn, onTrue: [each] }).onTrue[0] : throughLog(each)
  testRoundTrips(t, op, all, writeAndRead, defaults[op])
}

for (const [verb, values] of Object.entries(changes)) {
  const all = combinations<AuthChange>({ verb: [verb], ...values } as FieldValues<AuthChange>)
  testRoundTrips(t, verb, all, change => throughLog({ op: 'auth', change }).change, defaults[verb])
}

const comparisons = combinations<PackedComparison>({
  target: ['version', 'createRevision', 'modRevision', 'leaseId', 'value'],
  relation: relations,
  from: [key],
  to: [undefined, to, null],
  operand: [0, 7, empty, value],
  absentAsZero: [undefined, true]
}).filter(({ target, operand }) => (target === 'value') === (typeof operand !== 'number'))
testRoundTrips(t, 'a comparison', comparisons, each => throughLog({ ...emptyTxn, compares: [each] }).compares[0], {
  absentAsZero: false
})

const date = Buffer.from('2030-01-01T00:00:00Z')
const fields = combinations<IndexField>({
  path: [[key], [key, null, value]],
  isDescending: offAndOn,
  ignoresCase: offAndOn,
  isDate: offAndOn,
  defaultValue: [null, false, 0, date]
}).filter(({ isDate, ignoresCase, defaultValue }) => !isDate || (!ignoresCase && typeof defaultValue === 'object'))
const definitions = combinations<IndexDefinition>({
  namespacePattern: [[key], [key, Buffer.from('/a')]],
  keyPattern: [[empty], [empty, Buffer.from('/b')]],
  excludesNested: offAndOn,
  fields: fields.map(field => [field]),
  isUnique: offAndOn,
  conditions: [[], [{ field: fields[0]!, values: [null] }]]
})
testRoundTrips(t, 'the definition of an index', definitions, each => readDefinition(packDefinition(each)))
