// Measures how long one container takes from its start to its first query and write. It uses the built package.
//
//   node bench/micro/cold-start.mjs import DIR RECORDS BYTES   makes a backup in DIR, of a collection with three indexes
//   node bench/micro/cold-start.mjs start DIR                  starts from a copy of that backup, and prints one JSON line
//   node bench/micro/cold-start.mjs settle DIR                 starts from the backup itself, and adds a full backup to it
import { randomBytes } from 'node:crypto'
import { cpSync, mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { createCollection } from 'stretto/collection'
import { startStore } from 'stretto/node'

const [action, directory, records, bytes] = process.argv.slice(2)
const isValid = action === 'import' ? Number(records) > 0 && Number(bytes) >= 100 : ['start', 'settle'].includes(action)
if (!isValid || directory === undefined) {
  console.error('usage: node bench/micro/cold-start.mjs import DIR RECORDS BYTES | start DIR | settle DIR')
  process.exit(2)
}

const scratch = mkdtempSync(join(tmpdir(), 'stretto-bench-'))
const location = action === 'start' ? join(scratch, 'backup') : directory
if (action === 'import') mkdirSync(directory)
if (action === 'start') cpSync(directory, location, { recursive: true })

const [begunAt, usedBefore] = [performance.now(), process.cpuUsage()]
const store = await startStore({
  dataDir: join(scratch, 'data'),
  listen: '127.0.0.1:0',
  ephemeral: true,
  peerSecret: 'a'.repeat(64),
  backupTo: pathToFileURL(location).href,
  backupKey: '0123456789abcdef'.repeat(4),
  waitForBackup: true,
  timeout: '10m'
})
const orders = createCollection(store.db, 'orders/', 'json', {
  indexes: { status: ['status', '-id'], customer: ['customer', '-id'] },
  unique: { ref: ['ref'] }
})
await orders.by.status.page({ where: { status: 'open' }, limit: 1 })
await store.db.increment('visits')
if (action === 'import') await importOrders(Number(records), Number(bytes))

const { user, system } = process.cpuUsage(usedBefore)
const [ms, cpuMs] = [performance.now() - begunAt, (user + system) / 1000].map(Math.round)
console.log(JSON.stringify({ action, ms, cpuMs, peakMiB: Math.round(process.resourceUsage().maxRSS / 1024) }))
if (action === 'settle') while (!hasOwnFullBackup()) await sleep(500)
await store.stop()
rmSync(scratch, { recursive: true })

async function importOrders(count, size) {
  const put = id => {
    const ref = (Math.imul(id, 2_654_435_761) >>> 0).toString(16).padStart(8, '0')
    const status = ['open', 'paid', 'sent'][id % 3]
    // The other fields take about 90 bytes.
    const note = randomBytes(size)
      .toString('base64')
      .slice(0, size - 90)
    return orders.put(ref, { id, ref, customer: `c${(id * 7919) % 20_000}`, status, total: id % 997, note })
  }
  for (let first = 0; first < count; first += 5000)
    await Promise.all(Array.from({ length: Math.min(5000, count - first) }, (_, at) => put(first + at)))
}

function hasOwnFullBackup() {
  return readdirSync(join(location, store.status().clusterId), { recursive: true }).some(name =>
    /state.*-end$/.test(name)
  )
}
