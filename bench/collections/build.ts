// Measures the memory of a node that catches up on the build of a unique index.
//
//   npx tsx bench/collections/build.ts [records, default 1000000] [turns, default 3]
//
// Starts three nodes on loopback. In each turn a follower is stopped, another index is built, and the follower then
// replays the build from the log.
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from '../../lib/client/client.ts'
import { createCollection } from '../../lib/collection/collection.ts'
import { anonymousBytesOf } from '../host.ts'
import { TestCluster } from '../test-cluster.ts'
import { forEachId, printSpread, ticketOf } from './tickets.ts'

const records = Number(process.argv[2] ?? 1_000_000)
const turns = Number(process.argv[3] ?? 3)

const cluster = await TestCluster.begin()
const db = connect(cluster.endpoints, { timeout: '1m' })
try {
  // The first index raises the machine version, which needs all members.
  await createCollection(db, 'empty/', 'json', { indexes: { id: ['id'] } }).by.id.count()
  await forEachId(0, records, id => db.put(`tickets/${id}`, JSON.stringify(ticketOf(id))))
  const rounds: Record<string, number>[] = []
  for (let turn = 0; turn < turns; turn++) rounds.push(await measure(turn))
  for (const name in rounds[0])
    printSpread(
      name,
      rounds.map(round => round[name]!)
    )
} finally {
  await db.close()
  await cluster.stop()
}

async function measure(turn: number): Promise<Record<string, number>> {
  // The nodes first finish the flushes and merges of earlier writes, which would raise their memory.
  await sleep(10_000)
  const leader = (await cluster.status('n1')).leader!
  const away = [...cluster.nodes.keys()].find(id => id !== leader)!
  await cluster.killAndWait([away])
  const others = cluster.pids
  const tickets = createCollection(db, 'tickets/', 'json', { unique: { email: [{ field: 'email', default: turn }] } })
  const built = tickets.by.email.get({ email: '' }, { timeout: '30m' })
  const othersBytes = await peakBytesDuring(built, () => others)
  const caughtUp = cluster.startNode(away).then(() => cluster.awaitCaughtUp(away))
  const bytes = await peakBytesDuring(caughtUp, () => cluster.pids.filter(pid => !others.includes(pid)))
  return {
    'peak MiB of the other nodes': othersBytes / 1_048_576,
    'peak of the node that catches up / the others': bytes / othersBytes
  }
}

async function peakBytesDuring(work: Promise<unknown>, pids: () => readonly number[]): Promise<number> {
  let peak = 0
  const timer = setInterval(() => (peak = Math.max(peak, ...pids().map(anonymousBytesOf))), 100)
  await work.finally(() => clearInterval(timer))
  return peak
}
