// Measures what TLS costs: the same load on a cluster with TLS and on one without, in turn.
//
//   npx tsx bench/tls.ts [turns, default 5]
//
// Starts two clusters of three nodes on loopback. Prints one JSON line for each load, with the medians of all turns.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Client, connect } from '../lib/client/client.ts'
import { medianOf } from './measure.ts'
import { TestCluster } from './test-cluster.ts'

type Db = Client<Uint8Array>

const turns = Number(process.argv[2] ?? 5)
const connections = 16
const keys = 10_000
const operations = 40_000
const value = new Uint8Array(256)
const loads = [
  { name: 'put', inFlight: 1_000, call: (db: Db, at: number) => db.put(`key/${at % keys}`, value) },
  { name: 'get', inFlight: 256, call: (db: Db, at: number) => db.get(`key/${at % keys}`) }
] as const

const clusters = [await TestCluster.begin(), await TestCluster.beginWithTls()] as const
const [plain, secure] = clusters.map(({ endpoints, directory }, at) => {
  const tls = at === 0 ? undefined : { ca: readFileSync(join(directory, 'certs', 'ca.crt')) }
  return Array.from({ length: connections }, () => connect(endpoints, { valueEncoding: 'bytes', timeout: '60s', tls }))
})
try {
  // The first turn warms the processes up, and writes the keys.
  for (const load of loads) for (const all of [plain!, secure!]) await measure(all, load)
  for (const load of loads) {
    const rates: [number[], number[]] = [[], []]
    for (let turn = 0; turn < turns; turn++) {
      rates[0].push(await measure(plain!, load))
      rates[1].push(await measure(secure!, load))
    }
    const [without, withTls] = rates.map(medianOf)
    const { name, inFlight } = load
    console.log(JSON.stringify({ load: name, inFlight, without, withTls, ratio: round(withTls! / without!, 2) }))
  }
} finally {
  await Promise.all([...plain!, ...secure!].map(db => db.close()))
  await Promise.all(clusters.map(cluster => cluster.stop()))
}

/** Operations per second. */
async function measure(all: readonly Db[], { inFlight, call }: (typeof loads)[number]): Promise<number> {
  let next = 0
  const begun = performance.now()
  const work = async (caller: number): Promise<void> => {
    const db = all[caller % all.length]!
    while (next < operations) await call(db, next++)
  }
  await Promise.all(Array.from({ length: inFlight }, (_, caller) => work(caller)))
  return round((operations * 1_000) / (performance.now() - begun), 0)
}

function round(figure: number, digits: number): number {
  return Number(figure.toFixed(digits))
}
