// The test suite for every `Net`, over sockets or in memory.
import type { Test } from 'tap'
import type { Done } from '../../../lib/base/env.ts'
import type { Closed, Link, LinkHandler, Listener, Net } from '../../../lib/network/net.ts'

/** A listening and a dialling host, with a network between them that can drop everything. */
export interface NetRig {
  readonly listening: Net
  readonly dialling: Net
  /** The address to listen at; its port may be 0. */
  readonly listenAt: string
  /** The address of the listener, perhaps that of a proxy. */
  dialAt(port: number): string
  /** Drops all data in both directions until `thaw`. */
  freeze(): void
  thaw(): void
  /** Advances time until the condition holds, or up to a timeout. */
  until(condition: () => boolean): Promise<boolean>
  end(): Promise<void>
}

/** A link handler that records messages and ends. It keeps each message, and a copy made on arrival. */
export class LinkRecorder implements LinkHandler {
  link: Link | null = null
  opened = 0
  readonly messages: Uint8Array[] = []
  readonly received: Uint8Array[] = []
  readonly ends: Closed[] = []

  open(link: Link): void {
    this.link = link
    this.opened++
  }

  message(bytes: Uint8Array): void {
    this.messages.push(new Uint8Array(bytes))
    this.received.push(bytes)
  }

  closed(by: Closed): void {
    this.ends.push(by)
  }
}

export async function listen(net: Net, at: string, accept: (link: Link) => LinkHandler): Promise<Listener> {
  return await new Promise((resolve, reject) => {
    const done: Done<Listener> = (error, listener) => (error === null ? resolve(listener) : reject(error))
    net.listen(at, accept, done)
  })
}

/** An open link: its handler on the dialling side, and that on the listening side. */
async function pair(
  rig: NetRig,
  listeners: Listener[]
): Promise<{ near: LinkRecorder; far: LinkRecorder; listener: Listener }> {
  const far = new LinkRecorder()
  const accept = (link: Link) => {
    far.link = link
    return far
  }
  rig.listening.listen(rig.listenAt, accept, (error, listener) => {
    if (error === null) listeners.push(listener)
  })
  await rig.until(() => listeners.length === 1)
  const listener = listeners[0]!
  const near = new LinkRecorder()
  rig.dialling.dial(rig.dialAt(listener.port), near)
  await rig.until(() => near.opened === 1)
  return { near, far, listener }
}

async function closeAll(rig: NetRig, listeners: readonly Listener[]): Promise<void> {
  let open = listeners.length
  const closed = () => {
    open--
  }
  for (const listener of listeners) listener.close(closed)
  await rig.until(() => open === 0)
}

function bytesOf(length: number, first: number): Uint8Array {
  return Uint8Array.from({ length }, (_, at) => (at * 7 + first) & 255)
}

export function netSuite(t: Test, name: string, make: () => Promise<NetRig>): void {
  type Pair = () => ReturnType<typeof pair>
  const test = (title: string, body: (t: Test, rig: NetRig, linked: Pair) => Promise<void>) => {
    void t.test(`${name}: ${title}`, async t => {
      const rig = await make()
      const listeners: Listener[] = []
      try {
        await body(t, rig, () => pair(rig, listeners))
      } finally {
        await closeAll(rig, listeners)
        await rig.end()
      }
    })
  }

  test('messages arrive complete and in order, in both directions', async (t, rig, linked) => {
    const { near, far } = await linked()
    const lengths = [0, 1, 125, 126, 127, 65_535, 65_536, 70_000, 1_000_000]
    for (const [at, length] of lengths.entries()) {
      near.link!.send(bytesOf(length, at))
      far.link!.send(bytesOf(length, at + 100))
    }
    t.ok(await rig.until(() => near.messages.length === lengths.length && far.messages.length === lengths.length))
    for (const [at, length] of lengths.entries()) {
      t.ok(Buffer.from(bytesOf(length, at)).equals(far.messages[at]!), `${length} bytes to the listener`)
      t.ok(Buffer.from(bytesOf(length, at + 100)).equals(near.messages[at]!), `${length} bytes to the dialler`)
    }
    for (const [at, bytes] of far.received.entries())
      t.ok(Buffer.from(bytes).equals(far.messages[at]!), 'the received bytes do not change later')
    t.equal(far.opened, 0, 'an accepted link is open, and `open` is not called')
  })

  test('messages that may be freed arrive whole behind a full socket, and others stay', async (t, rig, linked) => {
    const { near, far } = await linked()
    const contentOf = (at: number): Buffer => Buffer.alloc(at % 4 === 3 ? 100 : 1_000_000, `message ${at}`)
    const sent = Array.from({ length: 16 }, (_, at) => contentOf(at))
    const isOwn = (at: number): boolean => at % 4 !== 0
    for (const [at, bytes] of sent.entries()) {
      if (isOwn(at)) far.link!.send(bytes, true)
      else far.link!.send(bytes)
    }
    t.ok(await rig.until(() => near.messages.length === sent.length))
    t.ok(near.messages.every((bytes, at) => contentOf(at).equals(bytes)))
    const isFreed = (at: number): boolean => far.link!.free !== undefined && isOwn(at) && at % 4 !== 3
    t.ok(await rig.until(() => sent.every(({ length }, at) => (length === 0) === isFreed(at))))
  })

  test('`dial` calls no handler before it returns', async (t, rig) => {
    const near = new LinkRecorder()
    const link = rig.dialling.dial(rig.dialAt(1), near)
    t.same([near.opened, near.ends], [0, []])
    t.ok(await rig.until(() => near.ends.length === 1))
    t.equal(near.ends[0]!.by, 'them', 'a refused dial counts as closed by the other side')
    t.equal(near.opened, 0)
    link.send(Uint8Array.of(1))
    link.close()
    t.equal(near.ends.length, 1)
  })

  test('`close` sends pending messages first, and both sides learn who closed the link', async (t, rig, linked) => {
    const { near, far } = await linked()
    near.link!.send(bytesOf(200_000, 1))
    near.link!.send(bytesOf(10, 2))
    near.link!.close()
    t.equal(near.ends.length, 0, 'not inside the call')
    near.link!.send(bytesOf(10, 3))
    near.link!.close()
    t.ok(await rig.until(() => near.ends.length === 1 && far.ends.length === 1))
    t.equal(near.ends[0]!.by, 'us')
    t.equal(far.ends[0]!.by, 'them')
    t.same(
      far.messages.map(bytes => bytes.length),
      [200_000, 10]
    )
    far.link!.send(Uint8Array.of(1))
    t.equal(near.messages.length, 0)
  })

  test('a link that is closed while dialling never opens', async (t, rig, linked) => {
    const { listener } = await linked()
    const recorder = new LinkRecorder()
    rig.dialling.dial(rig.dialAt(listener.port), recorder).close()
    t.ok(await rig.until(() => recorder.ends.length === 1))
    t.equal(recorder.ends[0]!.by, 'us')
    t.equal(recorder.opened, 0)
  })

  test('while a reader is paused, `buffered` of the sender grows, and no message is lost', async (t, rig, linked) => {
    const { near, far } = await linked()
    far.link!.pause()
    const count = 400
    // More than the buffers of a system hold between two sockets and a proxy.
    const messages = Array.from({ length: count }, (_, at) => new Uint8Array(65_536).fill(at))
    for (const message of messages) near.link!.send(message)
    await rig.until(() => near.link!.buffered > 1_000_000)
    t.ok(near.link!.buffered > 1_000_000)
    t.ok(far.messages.length < count)
    far.link!.resume()
    t.ok(await rig.until(() => far.messages.length === count))
    t.ok(far.messages.every((bytes, at) => bytes[0] === (at & 255) && bytes.length === 65_536))
    t.ok(await rig.until(() => near.link!.buffered === 0))
  })

  test('both sides close a link on which nothing arrives', async (t, rig, linked) => {
    const { near, far } = await linked()
    near.link!.send(bytesOf(10, 1))
    await rig.until(() => far.messages.length === 1)
    rig.freeze()
    t.ok(await rig.until(() => near.ends.length === 1 && far.ends.length === 1))
    t.equal(near.ends[0]!.by, 'silence')
    t.equal(far.ends[0]!.by, 'silence')
  })

  test('a short network interruption loses no message', async (t, rig, linked) => {
    const { near, far } = await linked()
    rig.freeze()
    near.link!.send(bytesOf(10, 1))
    rig.thaw()
    t.ok(await rig.until(() => far.messages.length === 1))
    t.same([near.ends, far.ends], [[], []])
  })

  test('a closed listener closes its links and accepts no more', async (t, rig, linked) => {
    const { near, far, listener } = await linked()
    let closed = false
    listener.close(() => {
      closed = true
    })
    t.ok(await rig.until(() => closed && near.ends.length === 1 && far.ends.length === 1))
    t.equal(near.ends[0]!.by, 'them')
    const late = new LinkRecorder()
    rig.dialling.dial(rig.dialAt(listener.port), late)
    t.ok(await rig.until(() => late.ends.length === 1))
    t.equal(late.opened, 0)
  })

  test('two listeners cannot share an address', async (t, rig, linked) => {
    const { listener } = await linked()
    let error: Error | null = null
    const at = rig.listenAt.replace(':0', `:${listener.port}`)
    rig.listening.listen(
      at,
      () => new LinkRecorder(),
      problem => {
        error = problem
      }
    )
    t.ok(await rig.until(() => error !== null))
  })
}
