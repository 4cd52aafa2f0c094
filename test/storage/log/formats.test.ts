// The formats on disk, byte for byte. A change of any byte fails here.
import { readFileSync } from 'node:fs'
import { crc32 } from 'node:zlib'
import { t } from 'tap'
import { fromHex, toHex, writeU32 } from '../../../lib/base/bytes.ts'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { readBlock } from '../../../lib/protocol/block.ts'
import { isStateDirectoryName, readBase, stateDirectoryName, writeBase } from '../../../lib/storage/log/base-record.ts'
import { baseKey, blockBound, blockKey, blocksEnd, readBlockKey } from '../../../lib/storage/log/block-index.ts'
import { OpenError, toOpenError } from '../../../lib/storage/log/errors.ts'
import { readMetadata, slotBytesMax, writeMetadata } from '../../../lib/storage/log/metadata/format.ts'
import { block, endOf, membership, membershipBlock } from '../../helpers/log/log-blocks.ts'

const golden = (name: string): string => {
  const text = readFileSync(new URL(`golden/${name}.hex`, import.meta.url), 'utf8')
  return text.replaceAll(/\s/g, '')
}

const memory = {
  id: 'n1',
  incarnation: '00000000000000aa',
  clusterId: '0123456789abcdef0123456789abcdef',
  bootNumber: 3,
  hardState: { term: 7, vote: 'n2.00000000000000bb' },
  acknowledged: { index: 1234, term: 6, chain: 0xdeadbeef },
  startIds: [],
  peerStarts: [],
  leaseMs: 0
}
const starts = {
  startIds: [0x01020304, 0xfffefdfc],
  peerStarts: [{ incarnation: '00000000000000bb', boot: 5, startId: 0xa0b0c0d0 }]
}
const base = { index: 5_000_000_000, term: 9, chain: 0xcafebabe, membership, machineVersion: 2, state: 12 }
const clusterId = memory.clusterId

t.test('a slot', async t => {
  const slot = new Uint8Array(slotBytesMax)
  writeMetadata(slot, memory, 41)
  t.equal(toHex(slot), golden('slot') + '00'.repeat(slotBytesMax - golden('slot').length / 2))
  t.same(readMetadata(fromHex(golden('slot'))!), { sequence: 41, metadata: memory })
  const started = { ...memory, ...starts }
  writeMetadata(slot, started, 41)
  t.equal(toHex(slot), golden('slot-starts') + '00'.repeat(slotBytesMax - golden('slot-starts').length / 2))
  t.same(readMetadata(slot), { sequence: 41, metadata: started })
  for (const [name, leased] of [
    ['slot-lease', { ...memory, leaseMs: 300 }],
    ['slot-starts-lease', { ...started, leaseMs: 300 }]
  ] as const) {
    writeMetadata(slot, leased, 41)
    t.equal(toHex(slot), golden(name) + '00'.repeat(slotBytesMax - golden(name).length / 2))
    t.same(readMetadata(slot), { sequence: 41, metadata: leased })
  }
})

t.test('the base record', async t => {
  t.equal(toHex(writeBase({ base, clusterId, format: 1 })), golden('base'))
  const bytes = fromHex(golden('base'))!
  t.same(readBase(bytes), { base, clusterId, format: 1 })
  t.same(readBase(writeBase({ base, clusterId, format: 2 })), { base, clusterId, format: 2 })
  for (let bit = 0; bit < bytes.length * 8; bit++) {
    const hurt = bytes.slice()
    hurt[bit >> 3]! ^= 1 << (bit & 7)
    if (!(readBase(hurt) instanceof OpenError)) t.fail(`bit ${bit} is not seen`)
  }
  const newer = bytes.slice()
  newer[5] = 4
  writeU32(newer, 0, crc32(newer.subarray(4)))
  t.match(readBase(newer), { fault: 'newer-format' })
  t.match(readBase(new Uint8Array(3)), { fault: 'corrupt' })
})

t.test('keys, in the order of the log', async t => {
  const first = block({ index: 254, term: 3, chain: 5 }, 3, 2)
  const second = membershipBlock(endOf(first), 4, 9)
  const keys = [baseKey(), blockBound(255), blockKey(first), blockBound(257), blockKey(second), blocksEnd()]
  t.equal(keys.map(toHex).join(''), golden('keys'))
  t.same(keys.map(toHex), keys.map(toHex).toSorted())
  for (const [key, block] of [
    [keys[2]!, first],
    [keys[4]!, second]
  ] as const) {
    const { first, count, term, chain, bytes, membership } = block
    const info = { first, count, term, chain, length: bytes.length, hasMembership: membership !== null }
    t.same(readBlockKey(key), info)
  }
  for (const key of [keys[0]!, keys[1]!, new Uint8Array(28)]) t.equal(readBlockKey(key), null)
})

t.test('a block', async t => {
  const written = block({ index: 254, term: 3, chain: 5 }, 3, 2)
  t.equal(toHex(written.bytes), golden('block'))
  t.same(readBlock(fromHex(golden('block'))!)?.chain, written.chain)
  // Who writes blocks of a later format writes a base record of one before, so this is never taken for a torn tail.
  const newer = fromHex(golden('block'))!
  newer[5] = 3
  t.equal(readBlock(newer), null)
})

t.test('a later format is refused with a message that says so', async t => {
  const met = new StrettoError('BAD_REQUEST', 'the state is written in format 2')
  t.match(toOpenError('the log', met), { fault: 'newer-format', code: 'BAD_REQUEST', message: met.message })
})

t.test('state directories', async t => {
  t.equal(stateDirectoryName(7), 'state-7')
  for (const name of ['state-1', 'state-20']) t.ok(isStateDirectoryName(name))
  for (const name of ['state-0', 'state-', 'state-1x', 'log', 'state-01']) t.notOk(isStateDirectoryName(name))
})
