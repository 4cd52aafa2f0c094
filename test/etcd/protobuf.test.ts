// The protobuf codec: bytes as the specification gives them, and messages that survive a round trip.
import { t } from 'tap'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import { putRequest, txnRequest, watchRequest } from '../../lib/etcd/wire/messages.ts'
import { bool, id, int, list, ProtobufMessage, text } from '../../lib/etcd/wire/protobuf.ts'

const sample = new ProtobufMessage(() => ({
  count: int(1),
  name: text(2),
  ids: list(int(3)),
  exact: id(4),
  flag: bool(5)
}))
const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex')

t.test('fields have the bytes of the specification, and defaults have none', async t => {
  t.equal(hex(sample.encode({ count: 150 })), '089601')
  t.equal(hex(sample.encode({ name: 'testing' })), '120774657374696e67')
  t.equal(hex(sample.encode({ count: -1 })), '08ffffffffffffffffff01')
  t.equal(hex(sample.encode({ count: 0, name: '', ids: [], exact: 0n, flag: false })), '')
  t.equal(hex(putRequest.encode({ key: Buffer.from('a'), value: Buffer.from('b'), prevKv: true })), '0a01611201622001')
})

t.test('numbers keep their sign, and ids all of their 64 bits', async t => {
  const value = { count: -42, name: 'ä', ids: [0, 1, 300], exact: 2n ** 64n - 1n, flag: true }
  t.strictSame(sample.decode(sample.encode(value)), value)
  t.notOk(Number.isSafeInteger(sample.decode(sample.encode({ exact: 1n, count: 2 ** 60 })).count))
})

t.test('packed and unpacked lists of numbers are read, and unknown fields are skipped', async t => {
  t.strictSame(sample.decode(Buffer.from('1a03010203', 'hex')).ids, [1, 2, 3])
  t.strictSame(sample.decode(Buffer.from('18011802', 'hex')).ids, [1, 2])
  t.equal(sample.decode(Buffer.from('f20601ff0807', 'hex')).count, 7)
})

t.test('empty messages differ from absent ones, and messages can be recursive', async t => {
  t.strictSame(watchRequest.decode(watchRequest.encode({ progress: {} })), { create: null, cancel: null, progress: {} })
  const inner = { success: [{ put: { key: Buffer.from('k') } }] }
  const read = txnRequest.decode(txnRequest.encode({ failure: [{ txn: inner }] }))
  t.equal(Buffer.from(read.failure[0]!.txn!.success![0]!.put!.key!).toString(), 'k')
})

t.test('malformed messages are refused', async t => {
  for (const bad of ['08', '0aff', '0a05616263', '0801ff', '08ffffffffffffffffffff01', '0f', '0a0100', '1001']) {
    t.throws(() => sample.decode(Buffer.from(bad, 'hex')), StrettoError, bad)
  }
})
