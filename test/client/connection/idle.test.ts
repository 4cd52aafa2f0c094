// An idle client: its own pings are enough to notice a silent node, so the WebSocket below sends none.
import { createHook } from 'node:async_hooks'
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { t } from 'tap'
import { WebSocketServer } from 'ws'
import { connect } from '../../../lib/client/client.ts'
import {
  clientFrameKind,
  clientProtocol,
  clientSubprotocol,
  writeControlFrame,
  writeWelcome
} from '../../../lib/protocol/client.ts'
import { until } from '../../helpers/time/awaited.ts'

t.test('an idle client sends a ping at most once a second, and its WebSocket none', async t => {
  const server = new WebSocketServer({ port: 0, host: '127.0.0.1', handleProtocols: () => clientSubprotocol })
  await once(server, 'listening')
  const pings: number[] = []
  let webSocketPings = 0
  const welcome = writeWelcome({
    protocol: clientProtocol.max,
    clusterId: '0'.repeat(32),
    nodeId: 'n1',
    clusterTime: 1,
    leader: 'n1',
    members: [],
    requestBytesMax: 1_000_000
  })
  server.on('connection', socket => {
    socket.on('ping', () => webSocketPings++)
    socket.on('message', (frame: Buffer) => {
      if (frame[4] !== clientFrameKind.ping) return socket.send(welcome)
      pings.push(performance.now())
      socket.send(writeControlFrame(clientFrameKind.pong, 1))
    })
  })
  const timers = new Map<number, NodeJS.Timeout>()
  const fired = new Set<number>()
  const hook = createHook({
    init: (id, type, _trigger, timer) => void (type === 'Timeout' && timers.set(id, timer as NodeJS.Timeout)),
    before: id => void fired.add(id)
  }).enable()
  t.teardown(() => void hook.disable())
  const db = connect([`127.0.0.1:${(server.address() as AddressInfo).port}`])
  await db.ready()
  // The WebSocket looks for silence every 2.5 s, so it has done that by the third ping. The test polls for the pings
  // because they are the only thing that an idle client does.
  while (pings.length < 3) await sleep(5)
  const pauseMs = (pings[2]! - pings[0]!) / 2
  t.ok(pauseMs >= 1_000, `${pauseMs} ms between two pings`)
  t.equal(webSocketPings, 0)
  await db.close()
  await new Promise(resolve => server.close(resolve))
  fired.clear()
  const long = [...timers].filter(([, timer]) => timer.hasRef() && Reflect.get(timer, '_idleTimeout') > 1_500)
  await until('the end of the timers', () => long.every(([, timer]) => Reflect.get(timer, '_destroyed')))
  t.notOk(
    long.some(([id]) => fired.has(id)),
    'no long timer keeps the process from ending'
  )
})
