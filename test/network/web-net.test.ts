// The client network for web pages, with the WebSocket class of the ws library and a real listener.
import { t } from 'tap'
import { WebSocket } from 'ws'
import type { Link } from '../../lib/network/net.ts'
import { type PageSocket, type RefusalOfPage, WebNet } from '../../lib/network/web-net.ts'
import { WsNet } from '../../lib/network/ws-net.ts'
import { LinkRecorder, listen } from '../helpers/suites/net.ts'
import { eventually, realEnv } from '../helpers/time/real-time.ts'

const shared = { env: realEnv, subprotocol: 'test' }
const page = new WebNet({ ...shared, socketClass: WebSocket })
const server = new WsNet({ ...shared, messageBytesMax: 1_000_000 })

async function serve() {
  const recorders: LinkRecorder[] = []
  const listener = await listen(server, '127.0.0.1:0/v1', (link: Link) => {
    const recorder = new LinkRecorder()
    recorder.link = link
    recorders.push(recorder)
    return recorder
  })
  t.teardown(() => new Promise<void>(resolve => listener.close(() => resolve())))
  return { recorders, at: `ws://127.0.0.1:${listener.port}/v1` }
}

t.test('messages arrive complete and in order, in both directions', async t => {
  const { recorders, at } = await serve()
  const near = new LinkRecorder()
  const link = page.dial(at, near)
  link.send(Uint8Array.of(9))
  t.equal(near.opened, 0, 'nothing is told inside the call')
  t.ok(await eventually(() => near.opened === 1))
  for (let number = 0; number < 100; number++) link.send(Uint8Array.of(number))
  t.ok(await eventually(() => recorders[0]?.messages.length === 100))
  t.same(
    recorders[0]!.messages.map(([first]) => first),
    Array.from({ length: 100 }, (_, number) => number),
    'and what was sent before it was open is not among them'
  )
  recorders[0]!.link!.send(new Uint8Array(500_000).fill(7))
  t.ok(await eventually(() => near.messages.length === 1))
  t.equal(near.messages[0]!.length, 500_000)
  link.close()
  link.close()
  link.send(Uint8Array.of(1))
  t.equal(near.ends.length, 0)
  t.ok(await eventually(() => near.ends.length === 1 && recorders[0]!.ends.length === 1))
  t.match(near.ends, [{ by: 'us' }])
  t.match(recorders[0]!.ends, [{ by: 'them' }])
})

t.test('a close by the other side is reported once', async t => {
  const { recorders, at } = await serve()
  const near = new LinkRecorder()
  page.dial(at, near)
  t.ok(await eventually(() => near.opened === 1 && recorders.length === 1))
  recorders[0]!.link!.close()
  t.ok(await eventually(() => near.ends.length === 1))
  t.match(near.ends, [{ by: 'them', reason: /1000/ }])
})

t.test('a dial to an invalid or unreachable address fails without an exception', async t => {
  const wrong = new LinkRecorder()
  page.dial('ws://[half', wrong)
  t.equal(wrong.ends.length, 0)
  const nobody = new LinkRecorder()
  page.dial('127.0.0.1:1/v1', nobody)
  t.ok(await eventually(() => wrong.ends.length === 1 && nobody.ends.length === 1))
  t.match(wrong.ends, [{ by: 'us' }])
  t.match(nobody.ends, [{ by: 'them' }])
  t.equal(nobody.opened, 0)
})

t.test('a text message closes the link', async t => {
  const listeners = new Map<string, (event: unknown) => void>()
  let closes = 0
  class Played implements PageSocket {
    binaryType = ''
    constructor() {
      realEnv.defer(() => listeners.get('open')?.({}))
    }
    addEventListener(event: string, listener: (event: never) => void): void {
      listeners.set(event, listener as (event: unknown) => void)
    }
    send(): void {}
    close(): void {
      closes++
    }
  }
  const recorder = new LinkRecorder()
  new WebNet({ ...shared, socketClass: Played }).dial('127.0.0.1:1/v1', recorder)
  t.ok(await eventually(() => recorder.opened === 1))
  listeners.get('message')!({ data: 'hello' })
  listeners.get('message')!({ data: new ArrayBuffer(3) })
  t.equal(closes, 1)
  t.match(recorder.ends, [{ by: 'us', reason: 'received a text message' }])
  t.equal(recorder.messages.length, 0)
})

t.test('a dial that fails says whether the node refuses the page', async t => {
  const endOf = async (reason: string | null): Promise<unknown> => {
    const recorder = new LinkRecorder()
    const refusalOfPage: RefusalOfPage = (url, done) => {
      t.equal(url, 'ws://127.0.0.1:1/v1')
      done(reason)
    }
    new WebNet({ ...shared, socketClass: WebSocket, refusalOfPage }).dial('127.0.0.1:1/v1', recorder)
    t.ok(await eventually(() => recorder.ends.length === 1))
    return recorder.ends[0]
  }
  t.strictSame(await endOf('not allowed'), { by: 'them', reason: 'not allowed', fault: 'refused' })
  t.strictSame(await endOf(null), { by: 'them', reason: 'closed with code 1006' })
})
