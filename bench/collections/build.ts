// Measures how the build of a unique index delays other writes, and the memory of a node that catches up on it.
//
//   npx tsx bench/collections/build.ts [records, default 1000000] [turns, default 3]
//
// Starts three nodes on loopback. In each turn a follower is stopped, another index is built while a client writes
// other keys at a fixed rate, and the follower then replays the build from the log.
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from '../../lib/client/client.ts'
import { createCollection } from '../../lib/collection/collection.ts'
import { anonymousBytesOf } from '../host.ts'
import { TestCluster } from '../test-cluster.ts'
import { forEachId, printSpread, ticketOf } from './tickets.ts'

const records = Number(process.argv[2] ?? 1_000_000)
const turns = Number(process.argv[3] ?? 3)
const writeEveryMs = 10
const usualMs = 20_000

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
  // The nodes first finish the flushes and merges of earlier writes, which would raise the usual delay.
  await sleep(10_000)
  const leader = (await cluster.status('n1')).leader!
  const away = [...cluster.nodes.keys()].find(id => id !== leader)!
  await cluster.killAndWait([away])
  const others = cluster.pids
  const usual = await p99During(sleep(usualMs))
  const tickets = createCollection(db, 'tickets/', 'json', { unique: { email: [{ field: 'email', default: turn }] } })
  const begun = performance.now()
  const built = tickets.by.email.get({ email: '' }, { timeout: '30m' })
  const [during, othersBytes] = await Promise.all([p99During(built), peakBytesDuring(built, () => others)])
  const seconds = (performance.now() - begun) / 1_000
  const caughtUp = cluster.startNode(away).then(() => cluster.awaitCaughtUp(away))
  const bytes = await peakBytesDuring(caughtUp, () => cluster.pids.filter(pid => !others.includes(pid)))
  return {
    'seconds of the build': seconds,
    'usual p99 in ms': usual,
    'p99 during the build / usual': during / usual,
    'peak MiB of the other nodes': othersBytes / 1_048_576,
    'peak of the node that catches up / the others': bytes / othersBytes
  }
}

/** Writes do not wait for each other, so that a pause counts for every write that meets it. */
async function p99During(work: Promise<unknown>): Promise<number> {
  const writes: Promise<number>[] = []
  const timer = setInterval(() => {
    const begun = performance.now()
    writes.push(db.put(`other/${writes.length % 1_000}`, 'x'.repeat(160)).then(() => performance.now() - begun))
  }, writeEveryMs)
  await work.finally(() => clearInterval(timer))
  return (await Promise.all(writes)).toSorted((a, b) => a - b)[Math.floor(0.99 * writes.length)]!
}

async function peakBytesDuring(work: Promise<unknown>, pids: () => readonly number[]): Promise<number> {
  let peak = 0
  const timer = setInterval(() => (peak = Math.max(peak, ...pids().map(anonymousBytesOf))), 100)
  await work.finally(() => clearInterval(timer))
  return peak
}
