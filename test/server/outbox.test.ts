// Frames to a client: small ones of a turn share a message, and all arrive in order.
import { t } from 'tap'
import { freeBytes } from '../../lib/base/process/free-bytes.ts'
import type { Link } from '../../lib/network/net.ts'
import { Outbox } from '../../lib/server/clients/outbox.ts'
import { VirtualTime } from '../helpers/time/virtual-time.ts'
import { env } from '../state/kv/harness.ts'

const nothing = (): void => {}
const handler = { first: () => null, sent: nothing, resumed: nothing }

void t.test('small frames share a message, large ones have their own, and the order stays', async t => {
  const messages: Uint8Array[] = []
  const link = { buffered: 0, send: (bytes: Uint8Array) => void messages.push(bytes) } as unknown as Link
  const limits = { pauseBytes: 1e9, closeBytes: 1e9, watchBytesMax: 1e9 }
  const outbox = new Outbox(env, link, limits, handler)
  const frames = [10, 20, 50_000, 30, 60_000, 70_000, 40, 50].map((length, at) => new Uint8Array(length).fill(at))
  for (const frame of frames) outbox.add(frame)
  outbox.flush()
  t.same(
    messages.map(({ length }) => length),
    [30, 50_000, 30, 60_000, 70_000, 90]
  )
  t.ok(Buffer.concat(messages).equals(Buffer.concat(frames)))
  t.equal(messages[1], frames[2], 'a large frame is not copied')
})

void t.test(
  'scans and watches pause at a full link until half of it has drained, and reading at a higher limit',
  async t => {
    const time = new VirtualTime()
    const calls: string[] = []
    const call = (name: string) => (): void => void calls.push(name)
    const link = { buffered: 0, send: nothing, pause: call('pause'), resume: call('resume') }
    const limits = { pauseBytes: 5_000, closeBytes: 1e9, watchBytesMax: 1_000 }
    const observed = { ...handler, resumed: call('resumed') }
    const outbox = new Outbox(time.env('n1'), link as unknown as Link, limits, observed)
    t.ok(outbox.hasRoom())
    link.buffered = 1_001
    t.notOk(outbox.hasRoom())
    link.buffered = 900
    time.run(50)
    t.notOk(outbox.hasRoom())
    t.same(calls, [])
    link.buffered = 5_001
    outbox.add(new Uint8Array(1))
    outbox.flush()
    time.run(50)
    link.buffered = 2_500
    time.run(50)
    t.same(calls, ['pause', 'resume'])
    link.buffered = 500
    time.run(50)
    t.same(calls, ['pause', 'resume', 'resumed'])
    t.ok(outbox.hasRoom())
  }
)

void t.test('a large frame is sent at once, before the next client gets one, and after earlier small ones', async t => {
  const lengths: number[] = []
  const link = { buffered: 0, send: (bytes: Uint8Array) => void lengths.push(bytes.length) } as unknown as Link
  const limits = { pauseBytes: 1e9, closeBytes: 1e9, watchBytesMax: 1e9 }
  const outbox = new Outbox(env, link, limits, handler)
  outbox.add(new Uint8Array(10))
  t.same(lengths, [])
  outbox.add(new Uint8Array(50_000))
  t.same(lengths, [10, 50_000])
})

void t.test('a link may free only the frames that were added for that, and their bytes still count', async t => {
  const link = { buffered: 0, send: (bytes: Uint8Array, mayFree: boolean) => mayFree && freeBytes(bytes) }
  const limits = { pauseBytes: 1e9, closeBytes: 1e9, watchBytesMax: 1e9 }
  const [first, own, shared] = [new Uint8Array(30_000), new Uint8Array(40_000), new Uint8Array(50_000)]
  const sizes: number[] = []
  const outbox = new Outbox(env, link as unknown as Link, limits, {
    ...handler,
    first: () => [first],
    sent: bytes => void sizes.push(bytes)
  })
  outbox.add(own, true)
  outbox.add(shared)
  t.strictSame([first.length, own.length, shared.length], [30_000, 0, 50_000])
  t.strictSame(sizes, [30_000, 40_000, 30_000, 50_000])
})
