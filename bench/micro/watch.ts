// Measures the processor time of a node and of a client for each delivered change, without sockets.
//
//   node --import tsx bench/micro/watch.ts [watchers = 100] [connections = 16] [changes at a time = 10]
import type { Env } from '../../lib/base/env.ts'
import { unguarded } from '../../lib/base/process/guard.ts'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { Client } from '../../lib/client/kv-client.ts'
import type { Watch } from '../../lib/client/watch/watch.ts'
import type { Link, LinkHandler, Net } from '../../lib/network/net.ts'
import { clientFrameKind, framesOf, readControlFrame, writeWelcome } from '../../lib/protocol/client.ts'
import { clientServiceLimits } from '../../lib/server/clients/client-service-parts.ts'
import { Outbox } from '../../lib/server/clients/outbox.ts'
import { ClientConnectionWatches, type WatchesParts } from '../../lib/server/clients/watches.ts'
import { textRangeOf } from '../../lib/state/kv/auth/rights.ts'
import { WatchHub } from '../../lib/state/kv/watch/hub.ts'
import { type WatchHubParts, watchLimits } from '../../lib/state/kv/watch/types.ts'

const [watchers = 100, connections = 16, atOnce = 10] = process.argv.slice(2).map(Number)
const seconds = 4
/** Before the clients read. Few, because a client that lags by many changes takes longer for each. */
const dispatches = Math.ceil(50 / atOnce)
const env: Env = realEnv()
const value = new Uint8Array(256).fill(7)
const key = 'bench/watched'

const table: { revision: number; compacted: number; cause: 'command'; listener: WatchHub | null } = {
  revision: 1,
  compacted: 0,
  cause: 'command',
  listener: null
}
const readHistory = (): never => {
  throw new Error('a watcher has fallen behind')
}
const hubParts: WatchHubParts = {
  env,
  table,
  watchedKeys: request => ({ ...textRangeOf(request), keys: [], ranges: [], hides: () => false, guard: () => null }),
  scan: readHistory,
  changes: readHistory
}
const hub = new WatchHub(hubParts, { ...watchLimits, paceMs: 0, paceMsPerMessage: 0 })
const node = {
  sinceLeaderContactMs: 0,
  stateAgeMs: 0,
  raft: { status: { awaitsSnapshot: false } },
  read: (_: unknown, done: (error: null) => void) => done(null)
}
const runtime = { node, machine: { feed: hub.feed.bind(hub) } }
// oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the parts that watches use
const parts = { env, runtime: () => runtime } as unknown as WatchesParts

/** Messages from the node to the clients that have not been delivered. */
let messages: (readonly [LinkHandler, Uint8Array])[] = []

/** One connection of a client to the node. */
function dial(_address: string, client: LinkHandler): Link {
  const send = (bytes: Uint8Array): void => void messages.push([client, bytes])
  const toClient: Link = { send, buffered: 0, pause: () => {}, resume: () => {}, close: () => {} }
  const ignored = (): void => {}
  const handler = { first: () => null, sent: ignored, resumed: ignored }
  const outbox = new Outbox(env, toClient, clientServiceLimits, handler)
  const watches = new ClientConnectionWatches(parts, clientServiceLimits, {
    guard: unguarded,
    hasRoom: () => outbox.hasRoom(),
    send: frame => outbox.add(frame),
    refuse: (_, error) => {
      throw error
    }
  })
  const link: Link = {
    ...toClient,
    send: bytes => {
      for (const frame of framesOf(bytes)!) {
        if (frame[4] === clientFrameKind.hello) {
          const members = [{ id: 'n1', address: 'n1:1' }]
          const state = { protocol: 1, clusterId: 'c', nodeId: 'n1', clusterTime: 0, leader: 'n1', members }
          outbox.add(writeWelcome({ ...state, requestBytesMax: 1_000_000 }))
        } else if (frame[4] === clientFrameKind.watch) watches.begin(frame)
        else if (frame[4] === clientFrameKind.credit) {
          const { number, amount } = readControlFrame(frame)
          watches.credit(number, amount)
        } else if (frame[4] === clientFrameKind.cancel) watches.end(readControlFrame(frame).number)
      }
    }
  }
  env.defer(() => client.open(link))
  return link
}

// oxlint-disable-next-line typescript/no-unsafe-type-assertion -- a client only dials
const net = { dial } as unknown as Net
const clients = Array.from({ length: connections }, () => {
  return new Client<Uint8Array>({ env, net, learnsMembers: false }, ['n1:1'], { valueEncoding: 'bytes' })
})
let delivered = 0
let bytes = 0

async function consume(watch: Watch<Uint8Array>): Promise<void> {
  for await (const { changes } of watch) {
    for (const { entry } of changes) {
      delivered++
      bytes += entry.value![0]!
    }
  }
}

const turn = (): Promise<void> => new Promise(resolve => setImmediate(resolve))

/** Delivers what the node has sent, and waits until the programs have read it. */
async function deliver(): Promise<void> {
  while (messages.length > 0) {
    const now = messages
    messages = []
    for (const [client, message] of now) client.message(message)
    await turn()
  }
}

function change(): void {
  const modRevision = ++table.revision
  const version = { key, deleted: false, value, createRevision: 1, modRevision, version: modRevision, leaseId: 0 }
  hub.changing(null)
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the fields that the hub reads
  hub.changed(version as unknown as Parameters<typeof hub.changed>[0])
}

const begun = Promise.all(
  Array.from({ length: watchers }, async (_, at) => {
    const watch = clients[at % connections]!.watch({ key })
    void consume(watch)
    await watch.ready()
  })
)
while (await Promise.race([begun.then(() => false), turn().then(() => true)])) await deliver()

const used = (since: NodeJS.CpuUsage): number => {
  const { user, system } = process.cpuUsage(since)
  return user + system
}
let [nodeUs, clientUs, changes, from] = [0, 0, 0, 0]
const end = performance.now() + 1_000 * seconds
while (performance.now() < end) {
  // The first half of the time warms up.
  if (changes === 0 || performance.now() < end - 500 * seconds) [nodeUs, clientUs, changes, from] = [0, 0, 0, delivered]
  const sending = process.cpuUsage()
  // Several times, because to ask for the processor time takes as long as a change.
  for (let left = dispatches; left > 0; left--) {
    const sent = messages.length
    for (let at = 0; at < atOnce; at++) change()
    while (messages.length < sent + connections) await turn()
  }
  changes += dispatches * atOnce
  nodeUs += used(sending)
  const receiving = process.cpuUsage()
  await deliver()
  clientUs += used(receiving)
}
const each = (us: number): number => Math.round((1_000 * us) / (delivered - from)) / 1_000
console.log(
  JSON.stringify({
    watchers,
    connections,
    atOnce,
    missing: watchers * changes - (delivered - from),
    nodeUsPerChange: Math.round((100 * nodeUs) / changes) / 100,
    nodeUsPerDelivery: each(nodeUs),
    clientUsPerDelivery: each(clientUs),
    checked: bytes > 0
  })
)
process.exit()
