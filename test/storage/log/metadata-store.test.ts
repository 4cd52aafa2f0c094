// The two metadata slots: which one is used, what a torn or lost write may change, and when the last acknowledged id is
// written.

import { rmSync } from 'node:fs'
import { t } from 'tap'
import { writeU32 } from '../../../lib/base/bytes.ts'
import { Random } from '../../../lib/base/random.ts'
import { SlotImage } from '../../../lib/sim/disk/sim-slots.ts'
import { FileSlots } from '../../../lib/storage/log/metadata/file-slots.ts'
import {
  type Metadata,
  peerStartsMax,
  readMetadata,
  slotBytesMax,
  startIdsMax,
  writeMetadata
} from '../../../lib/storage/log/metadata/format.ts'
import { type MetadataStore, openMetadata } from '../../../lib/storage/log/metadata/metadata-store.ts'
import { InMemorySlots } from '../../helpers/log/in-memory-slots.ts'
import { call, identity } from '../../helpers/log/log-blocks.ts'
import { temporaryDirectory } from '../../helpers/log/log-restarts.ts'
import { realEnv } from '../../helpers/time/real-time.ts'
import { VirtualTime } from '../../helpers/time/virtual-time.ts'

const open = (image: SlotImage, id = identity): Promise<MetadataStore> =>
  call<MetadataStore>(done => openMetadata(new InMemorySlots(image, realEnv), realEnv, id, done))
const close = (keeper: MetadataStore): Promise<void> => call<void>(done => keeper.close(done))
const vote = 'n2.00000000000000bb'
const clusterId = '0123456789abcdef0123456789abcdef'

function memoryIn(slot: Uint8Array | null): Metadata | null {
  const content = slot === null ? null : readMetadata(slot)
  return content === null || content === 'newer' ? null : content.metadata
}

t.test('each start is counted, and saved data is restored', async t => {
  const image = new SlotImage()
  const first = await open(image)
  t.match(first.metadata, { ...identity, clusterId: null, bootNumber: 1, hardState: { term: 0, vote: null } })
  const hard = { term: 4, vote }
  await call<void>(done =>
    first.save({ hardState: hard, clusterId, acknowledged: { index: 9, term: 4, chain: 7 } }, done)
  )
  image.crash(() => 0)
  const second = await open(image, { ...identity, incarnation: 'ffffffffffffffff' })
  t.match(second.metadata, {
    ...identity,
    clusterId,
    bootNumber: 2,
    hardState: hard,
    acknowledged: { index: 9, term: 4, chain: 7 }
  })
  await close(second)
  t.match(memoryIn(image.durable[0])?.hardState, hard, 'a vote is in both slots in the end')
  t.match(memoryIn(image.durable[1])?.hardState, hard)
})

t.test('a save is reported when both slots have it, so corruption of one loses no vote', async t => {
  const image = new SlotImage()
  const keeper = await open(image)
  for (const term of [3, 4, 5]) {
    await call<void>(done => keeper.save({ hardState: { term, vote } }, done))
    for (const slot of image.durable) t.equal(memoryIn(slot)?.hardState.term, term)
  }
})

t.test('one corrupt slot is replaced by the other; two corrupt slots are refused', async t => {
  const image = new SlotImage()
  const keeper = await open(image)
  await call<void>(done => keeper.save({ hardState: { term: 3, vote } }, done))
  await close(keeper)
  for (const slot of [0, 1] as const) {
    for (const bit of [0, 5 * 8, 9 * 8 + 3, 26 * 8, 50 * 8 + 1]) {
      const hurt = new SlotImage()
      Object.assign(hurt.cached, image.durable)
      hurt.cached[slot] = flipped(image.durable[slot]!, bit)
      const next = await open(hurt)
      t.match(next.metadata.hardState, { term: 3, vote })
      await close(next)
    }
  }
  const gone = new SlotImage()
  gone.cached[0] = flipped(image.durable[0]!, 100)
  gone.cached[1] = flipped(image.durable[1]!, 200)
  await t.rejects(open(gone), { fault: 'amnesia', code: 'CORRUPT', message: /only as a new member/ })
  const torn = new SlotImage()
  torn.cached[0] = flipped(image.durable[0]!, 100)
  t.match((await open(torn)).metadata, { bootNumber: 1, hardState: { term: 0 } }, 'never made: nothing was promised')
})

function flipped(bytes: Uint8Array, bit: number): Uint8Array {
  const copy = bytes.slice()
  copy[bit >> 3]! ^= 1 << (bit & 7)
  return copy
}

t.test('a directory that belongs to no cluster yet takes another id', async t => {
  const image = new SlotImage()
  await close(await open(image))
  t.equal((await open(image, { ...identity, id: 'n7' })).metadata.id, 'n7')
})

t.test('a newer format and another node are refused', async t => {
  const image = new SlotImage()
  const store = await open(image)
  await call<void>(done => store.save({ clusterId: 'c'.repeat(32) }, done))
  await close(store)
  await t.rejects(open(image, { ...identity, id: 'n7' }), { fault: 'foreign-id', code: 'BAD_REQUEST' })
  const { crc32 } = await import('node:zlib')
  const newer = image.durable[1]!.slice()
  newer[5] = 3
  writeU32(newer, 0, crc32(newer.subarray(4, (newer[6]! << 8) | newer[7]!)))
  image.cached[1] = newer
  await t.rejects(open(image), { fault: 'newer-format', code: 'BAD_REQUEST', message: /newer version of stretto/ })
})

t.test('a power failure loses nothing that was saved, and never restores a mark that was lowered', async t => {
  const random = new Random(11)
  let torn = 0
  for (let run = 0; run < 300; run++) {
    const time = new VirtualTime(run)
    const env = time.env('n1')
    const image = new SlotImage()
    let keeper: MetadataStore | null = null
    openMetadata(new InMemorySlots(image, env), env, identity, (_, made) => (keeper = made))
    time.until(() => keeper !== null)
    let saved = { term: 0, lowered: 0, mark: 0 }
    let issued = { ...saved }
    for (let step = 0; step < 1 + random.below(12); step++) {
      const mark = { index: issued.mark + 1 + random.below(5), term: 1, chain: step }
      if (random.chance(0.3)) {
        const low = Math.max(0, issued.mark - random.below(4))
        const next = { term: issued.term + 1, lowered: low, mark: low }
        issued = next
        keeper!.save(
          { hardState: { term: next.term, vote }, acknowledged: { index: low, term: 1, chain: step } },
          error => {
            if (error === null) saved = next
          }
        )
      } else {
        issued = { ...issued, mark: mark.index }
        keeper!.recordAcknowledged(mark)
      }
      if (random.chance(0.5)) time.run(random.below(60))
    }
    if (random.chance(0.9)) {
      // The power fails while a slot is being written.
      const next = { term: issued.term + 1, lowered: issued.mark, mark: issued.mark }
      issued = next
      const acknowledged = { index: next.mark, term: 1, chain: 99 }
      keeper!.save({ hardState: { term: next.term, vote }, acknowledged }, error => {
        if (error === null) saved = next
      })
      let events = 1 + random.below(2)
      time.until(() => events-- <= 0)
    }
    image.crash(below => random.below(below), 2 / 3)
    const slots = image.durable.map(memoryIn)
    torn += slots.filter(slot => slot === null).length
    let after: MetadataStore | null = null
    const later = new VirtualTime(run)
    openMetadata(new InMemorySlots(image, later.env('n1')), later.env('n1'), identity, (error, made) => {
      if (error) throw error
      after = made
    })
    later.until(() => after !== null)
    const found = after!.metadata
    if (found.hardState.term < saved.term || found.hardState.term > issued.term)
      t.fail(`run ${run}: term ${found.hardState.term}`)
    if (found.hardState.term === saved.term && found.acknowledged.index < saved.lowered)
      t.fail(`run ${run}: mark went back`)
    if (found.hardState.term === issued.term && found.acknowledged.index > issued.mark)
      t.fail(`run ${run}: mark from before a cut`)
    if (found.bootNumber !== 2) t.fail(`run ${run}: boot ${found.bootNumber}`)
  }
  t.ok(torn > 10, `${torn} slots were torn`)
})

t.test('acknowledged ids within 50 ms share one write, and are durable by then', async t => {
  const time = new VirtualTime()
  const env = time.env('n1')
  const image = new SlotImage()
  const writes: { slot: number; at: number }[] = []
  class Watched extends InMemorySlots {
    override write(...[slot, bytes, done]: Parameters<InMemorySlots['write']>): void {
      writes.push({ slot, at: time.now })
      super.write(slot, bytes, done)
    }
  }
  let keeper: MetadataStore | null = null
  openMetadata(new Watched(image, env), env, identity, (_, made) => (keeper = made))
  time.until(() => keeper !== null)
  time.run(1000)
  writes.length = 0
  const start = time.now
  for (let index = 1; index <= 100; index++) keeper!.recordAcknowledged({ index, term: 1, chain: index })
  time.run(50)
  t.equal(writes.length, 1)
  t.ok(writes[0]!.at - start < 50)
  t.equal(memoryIn(image.durable[writes[0]!.slot as 0 | 1])?.acknowledged.index, 100)
  keeper!.recordAcknowledged({ index: 100, term: 1, chain: 100 })
  time.run(1000)
  t.equal(writes.length, 1, 'nothing new, nothing written')
  keeper!.recordAcknowledged({ index: 101, term: 1, chain: 101 })
  time.run(1000)
  t.same(new Set(writes.map(({ slot }) => slot)).size, 2, 'the slot that was synced last is left alone')
})

t.test('after the first error nothing is written', async t => {
  class Broken extends InMemorySlots {
    broken = false
    override write(...[slot, bytes, done]: Parameters<InMemorySlots['write']>): void {
      if (!this.broken) return super.write(slot, bytes, done)
      setImmediate(done, new Error('no space left on device'))
    }
  }
  const slots = new Broken(new SlotImage(), realEnv)
  const keeper = await call<MetadataStore>(done => openMetadata(slots, realEnv, identity, done))
  const faults: Error[] = []
  keeper.onFailure(fault => faults.push(fault))
  slots.broken = true
  const saves = [1, 2].map(term => call<void>(done => keeper.save({ hardState: { term, vote: null } }, done)))
  for (const save of saves) await t.rejects(save, { code: 'NO_SPACE', fate: 'unknown' })
  slots.broken = false
  await t.rejects(
    call<void>(done => keeper.save({}, done)),
    { code: 'NO_SPACE' }
  )
  t.equal(faults.length, 1)
  await close(keeper)
})

t.test('slots in a file', async t => {
  const { directory, remove } = temporaryDirectory()
  t.teardown(remove)
  const path = `${directory}/memory`
  const files = (): FileSlots => new FileSlots(path)
  const keeper = await call<MetadataStore>(done => openMetadata(files(), realEnv, identity, done))
  await call<void>(done => keeper.save({ hardState: { term: 2, vote } }, done))
  keeper.recordAcknowledged({ index: 5, term: 2, chain: 1 })
  await close(keeper)
  const pair = await call<readonly [Uint8Array | null, Uint8Array | null]>(done => files().read(done))
  const marks = pair.map(slot => memoryIn(slot)?.acknowledged.index)
  t.same(
    marks.toSorted((a, b) => Number(a) - Number(b)),
    [0, 5],
    'the last two writes, one in each half'
  )
  const again = await call<MetadataStore>(done => openMetadata(files(), realEnv, identity, done))
  t.match(again.metadata, { bootNumber: 2, hardState: { term: 2, vote }, acknowledged: { index: 5 } })
  rmSync(path)
  await t.rejects(
    call<void>(done => again.save({ hardState: { term: 3, vote } }, done)),
    { message: /cannot be written: ENOENT/ },
    'the file can still be written, but not found again'
  )
  await close(again)
  const missing = new FileSlots(`${directory}/none/memory`)
  await t.rejects(
    call<MetadataStore>(done => openMetadata(missing, realEnv, identity, done)),
    { fault: 'io', code: 'UNAVAILABLE', message: /cannot be opened/ }
  )
})

t.test('the largest metadata fits into a sector', async t => {
  const id = 'n'.repeat(63)
  const key = `${id}.ffffffffffffffff`
  const big = 2 ** 53 - 1
  const metadata: Metadata = {
    id,
    incarnation: 'ffffffffffffffff',
    clusterId: 'f'.repeat(32),
    bootNumber: big,
    hardState: { term: 2 ** 32 - 1, vote: key },
    acknowledged: { index: big, term: 2 ** 32 - 1, chain: 2 ** 32 - 1 },
    startIds: Array.from({ length: startIdsMax }, () => 2 ** 32 - 1),
    peerStarts: Array.from({ length: peerStartsMax }, () => {
      return { incarnation: 'ffffffffffffffff', boot: 2 ** 32 - 1, startId: 2 ** 32 - 1 }
    }),
    leaseMs: 2 ** 16 - 1
  }
  const slot = new Uint8Array(slotBytesMax)
  writeMetadata(slot, metadata, big)
  t.same(readMetadata(slot), { sequence: big, metadata })
  t.equal(readMetadata(new Uint8Array(slotBytesMax)), null)
  t.equal(readMetadata(new Uint8Array(3)), null)
})

t.test('the starts of many learners do not displace that of a voter', async t => {
  const store = await open(new SlotImage())
  const [voter, ...learners] = Array.from({ length: 2 * peerStartsMax }, (_, at) => String(at).padStart(16, '0'))
  for (const incarnation of [voter!, ...learners]) store.savePeerStart({ incarnation, boot: 1, startId: 1 }, [voter!])
  t.same(
    store.metadata.peerStarts.map(({ incarnation }) => incarnation),
    [voter, ...learners.toReversed().slice(0, peerStartsMax - 1)]
  )
  await close(store)
})
