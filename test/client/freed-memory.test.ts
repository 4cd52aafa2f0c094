// The client frees its copies of large values early. No caller and no retry may notice that.
import { randomBytes } from 'node:crypto'
import { type Test, t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { freeBytes } from '../../lib/base/process/free-bytes.ts'
import { connect } from '../../lib/client/client.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import { MemoryLink } from '../../lib/network/memory-net.ts'
import type { Link } from '../../lib/network/net.ts'
import { WsLink } from '../../lib/network/ws-link.ts'
import { clientFrameKind } from '../../lib/protocol/client.ts'
import { ClientHarness } from '../helpers/client/client-harness.ts'

const valueBytes = 200_000
const largeText = (): string => randomBytes(valueBytes / 2).toString('hex')

/** Returns a function that says how many arrays the links of this class have freed since its last call. */
function countFreed(t: Test, { prototype }: { prototype: Link }): () => number {
  const { free } = prototype
  const freeNow = free ?? freeBytes
  t.teardown(() => Object.assign(prototype, { free }))
  const freed: number[] = []
  prototype.free = (bytes: Uint8Array) => {
    const { length } = bytes
    freeNow(bytes)
    if (bytes.length < length) freed.push(length)
  }
  return () => freed.splice(0).length
}

t.test('over a WebSocket, all arguments and results stay whole', async t => {
  const address = `127.0.0.1:${(await freePorts(1))[0]}`
  const store = await startStore({ id: 'n1', cluster: { n1: address }, dataDir: t.testdir({}) })
  const db = connect([address])
  t.teardown(() => db.close().then(() => store.stop()))
  const freed = countFreed(t, WsLink)

  const [first, second] = [largeText(), largeText()]
  await db.put('text', first)
  t.equal(freed(), 2, 'the value and the record')
  t.ok((await db.put('text', second, { previous: true })).previous?.value === first)
  t.equal(freed(), 2)
  t.ok((await db.get('text'))?.value === second)
  t.equal(freed(), 1, 'the response')

  const bytes = new Uint8Array(randomBytes(valueBytes))
  const same = (value: Uint8Array): Uint8Array => value
  for (const raw of [db.sub('raw/', 'bytes'), db.sub('raw/', { encode: same, decode: same })]) {
    await raw.put('key', bytes)
    const entries = [await raw.get('key'), (await raw.read('key')).entry, ...(await raw.getMany(['key']))]
    t.equal(bytes.length, valueBytes)
    for (const entry of entries) t.equal(Buffer.compare(entry!.value, bytes), 0)
  }

  const schema = { '~standard': { version: 1, vendor: 'test', validate: (value: unknown) => ({ value }) } } as const
  const updated = await db.sub('typed/', schema).update('key', () => first)
  t.ok(updated.value === first, 'an update decodes its value after the write')

  const prefixes = Array.from({ length: 100 }, (_, at) => `${100 + at}${'p'.repeat(900)}`)
  await Promise.all(prefixes.map(prefix => db.quotas.set(prefix, { maxKeys: 1 })))
  const listed = (await db.quotas.list()).map(({ prefix }) => prefix)
  t.same(listed, prefixes, 'this response is decoded after it has been received')
})

t.test('a write that is sent again still has its value, and keeps its record', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  const freed = countFreed(t, MemoryLink)
  let refusals = 2
  rig.node('n1').intercept = (frame, link) => {
    if (frame[4] !== clientFrameKind.command || refusals-- <= 0) return false
    link.refuse(frame, { code: 'OVERLOADED' })
    return true
  }
  const text = largeText()
  await rig.settled(db.put('key', text))
  t.equal(freed(), 1)
  t.ok((await rig.settled(db.get('key')))?.value === text)
})
