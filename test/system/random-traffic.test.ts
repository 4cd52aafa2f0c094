// Random frames, requests and headers to a running node: whatever a client sends, the node serves the others,
// without an internal error.
import { once } from 'node:events'
import net from 'node:net'
import { t } from 'tap'
import { WebSocket } from 'ws'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { Random } from '../../lib/base/random.ts'
import { connect } from '../../lib/client/client.ts'
import { callOfPath } from '../../lib/etcd/ports/json-paths.ts'
import { Handshake, type Identity } from '../../lib/network/handshake.ts'
import type { Link } from '../../lib/network/net.ts'
import { peerPath } from '../../lib/network/peer-transport.ts'
import { WsNet } from '../../lib/network/ws-net.ts'
import type { NodeStatus } from '../../lib/node/status.ts'
import { clientSubprotocol } from '../../lib/protocol/client.ts'
import { type PeerFrame, peerMessageBytesMax, refusalCodes, writePeerFrame } from '../../lib/protocol/peer.ts'
import { peerSubprotocol } from '../../lib/protocol/protocol-version.ts'
import { memberKey } from '../../lib/raft/types.ts'
import { InProcessNode } from '../helpers/cluster/in-process-node.ts'
import { RandomTraffic } from '../helpers/cluster/random-traffic.ts'
import { frameExamples } from '../helpers/node/peer-frames.ts'

/** Each has its own traffic. More of them: `SEEDS=1000`. */
const seeds = Number(process.env['SEEDS'] ?? 10)
/** A connection that the node leaves open is closed after this time. */
const connectionMs = 100

const [port] = await freePorts(1)
const address = `127.0.0.1:${port}`

/** Sends the messages, until the node closes the connection. */
async function sendMessages(path: string, protocol: string | undefined, messages: readonly (Uint8Array | string)[]) {
  const socket = new WebSocket(`ws://${address}${path}`, protocol)
  socket.on('error', () => {})
  const closed = new Promise<void>(resolve => socket.once('close', () => resolve()))
  socket.once('open', () => {
    for (const message of messages) socket.send(message)
    setTimeout(() => socket.terminate(), connectionMs)
  })
  await closed
}

async function sendBytes(bytes: Uint8Array): Promise<void> {
  const socket = net.connect(port!, '127.0.0.1')
  socket.on('error', () => {})
  socket.resume().setTimeout(connectionMs, () => socket.destroy())
  socket.write(bytes)
  await once(socket, 'close')
}

const env = realEnv()
const peerNet = new WsNet({ env, messageBytesMax: peerMessageBytesMax, subprotocol: peerSubprotocol })
const refusals = refusalCodes.map((code): PeerFrame => ({ kind: 'refusal', refusal: { code, text: code } }))
const peerFrames = [...Object.values(frameExamples), ...refusals]

/** Sends frames of a node that has proven itself, as far as a cluster without a peer secret can tell. */
async function sendPeerFrames(traffic: RandomTraffic): Promise<void> {
  const {
    clusterId,
    id,
    incarnation,
    term: now
  } = (await (await fetch(`http://${address}/status`)).json()) as NodeStatus
  const [self, to] = [memberKey('n7', '0123456789abcdef'), memberKey(id, incarnation)]
  const ownFrame = (): PeerFrame => {
    const frame = traffic.pick(peerFrames)
    if (frame.kind !== 'envelope') return frame
    const term = traffic.pick([frame.envelope.term, now, now + 1])
    return { kind: 'envelope', envelope: { ...frame.envelope, from: self, to, term } }
  }
  const identity: Identity = { env, self, clusterId, boot: 1, machine: [1, 1], secret: new Uint8Array(0) }
  await new Promise<void>(resolve => {
    const proven = (link: Link) => {
      for (let count = 0; count < 10; count++) link.send(traffic.spoil(writePeerFrame(ownFrame())))
      setTimeout(() => link.close(), connectionMs)
      return { open: () => {}, message: () => {}, closed: () => resolve() }
    }
    const handler = { admit: () => null, checkProven: () => null, proven, failed: () => resolve() }
    peerNet.dial(address + peerPath, new Handshake(identity, 'dialler', null, handler))
  })
}

t.test('whatever a client sends, a node serves the others', async t => {
  const observed = ['--audit', 'writes', '--slow', '1ms']
  const node = new InProcessNode([
    '--listen',
    address,
    '--data-dir',
    t.testdir(),
    '--ballast',
    '0',
    '--etcd-api',
    ...observed
  ])
  t.teardown(() => node.stop())
  await node.ready()
  const db = connect([address])
  t.teardown(() => db.close())
  await db.ready()
  // The frames of nodes report commits up to index 10. A node with a shorter log would rightly wait for those entries.
  for (let index = 0; index < 10; index++) await db.put('before', 'x')
  const kinds: Readonly<Record<string, (traffic: RandomTraffic) => Promise<void>>> = {
    client: traffic => {
      const frames = Array.from({ length: 5 }, () => traffic.clientFrame())
      return sendMessages('/v1', clientSubprotocol, [traffic.hello(), ...frames])
    },
    'node before its handshake': traffic => {
      const frames = Array.from({ length: 5 }, () => traffic.spoil(writePeerFrame(traffic.pick(peerFrames))))
      return sendMessages(peerPath, peerSubprotocol, frames)
    },
    node: sendPeerFrames,
    'HTTP/1.1': traffic => sendBytes(traffic.httpRequest()),
    upgrade: traffic => sendBytes(traffic.upgrade()),
    gRPC: traffic => sendBytes(traffic.http2()),
    'JSON over WebSockets': traffic => {
      const texts = Array.from({ length: 3 }, () => traffic.jsonText())
      return sendMessages(`/v3/${traffic.pick([...callOfPath.keys()])}`, undefined, texts)
    }
  }
  const atOnce = 20
  for (let seed = 1; seed <= seeds; seed++) {
    const from = node.lines.length
    const sent = Object.entries(kinds).flatMap(([kind, send]) => {
      const traffic = new RandomTraffic(new Random(seed, kind))
      return Array.from({ length: kind.startsWith('node') ? 2 : atOnce }, () => send(traffic))
    })
    await Promise.all(sent)
    const faults = node.lines
      .slice(from)
      .filter(({ level, event, msg }) => /error|fatal/.test(level) || (event === 'http' && !msg.startsWith('a backup')))
    t.strictSame(faults, [], `seed ${seed}`)
  }
  t.notOk(node.hasEnded)
  await db.put('after', 'y')
  t.match(await db.get('after'), { value: 'y' })
})
