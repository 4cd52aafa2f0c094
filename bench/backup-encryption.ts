// Measures how much more CPU time a full backup of 32 MB takes with a key, in turns on one running node.
//
//   npx esbuild bench/backup-encryption.ts --bundle --platform=node --format=esm --packages=external \
//     --outfile=.tap/bench.mjs && node .tap/bench.mjs [BYTES OF A VALUE] [TURNS]
//
// It is bundled like the product, because much of the time is garbage collection, which costs more in the heap of tsx.
// The target is a directory, which is the worst case: a bucket adds its hashes and HTTP to both sides.
import { randomBytes } from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { claimGeneration } from '../lib/backup/objects/lineage.ts'
import { openBackupStore } from '../lib/backup/open-backup-store.ts'
import { usualPace } from '../lib/backup/pace.ts'
import { GenerationWriter } from '../lib/backup/upload/generation-writer.ts'
import { realEnv } from '../lib/base/process/real-env.ts'
import { connect } from '../lib/client/client.ts'
import { createKvServer } from '../lib/embedded/local-server.ts'
import { readEmbeddedOptions } from '../lib/embedded/read-options.ts'
import { silentLog } from '../lib/node/run/log.ts'
import { medianOf, rounded } from './measure.ts'

const stateBytes = 32_000_000
const [valueBytes = 1_000, turns = 25] = process.argv.slice(2).map(Number)
const root = mkdtempSync(join(tmpdir(), 'stretto-bench-'))
const options = await readEmbeddedOptions({ listen: '127.0.0.1:0', ballast: '0', dataDir: join(root, 'data') }, [])
const server = createKvServer(options, silentLog)

async function fill(): Promise<void> {
  const db = connect([server.address], { valueEncoding: 'bytes', timeout: '1m' })
  const batch = Math.ceil(1_000_000 / valueBytes)
  for (let first = 0; first < stateBytes / valueBytes; first += batch)
    await Promise.all(Array.from({ length: batch }, (_, at) => db.put(`${first + at}`, randomBytes(valueBytes))))
  await db.close()
}

/** The CPU time of one full backup, in milliseconds. */
async function measure(key: Uint8Array | null): Promise<number> {
  const directory = mkdtempSync(join(root, 'backup-'))
  const store = openBackupStore(pathToFileURL(directory).href, [key])
  const generation = await claimGeneration(store, 1, { cluster: '0'.repeat(32), parent: null, revision: 0, time: 0 })
  const parts = { env: realEnv(), store, pace: usualPace, options: {}, wallTime: Date.now }
  const writer = new GenerationWriter({ ...parts, machine: () => null, completed() {} }, server.runtime!, generation)
  const before = process.cpuUsage()
  await writer.sendState()
  const { user, system } = process.cpuUsage(before)
  rmSync(directory, { recursive: true })
  return (user + system) / 1_000
}

try {
  const key = randomBytes(32)
  await server.start()
  await fill()
  await measure(key)
  const pairs: (readonly [plain: number, encrypted: number])[] = []
  for (let turn = 0; turn < turns; turn++) {
    const early = turn % 2 === 0 ? await measure(key) : null
    pairs.push([await measure(null), early ?? (await measure(key))])
  }
  const ratios = pairs.map(([plain, encrypted]) => rounded(encrypted / plain, 2))
  const plainMs = Math.round(medianOf(pairs.map(([plain]) => plain)))
  const range = [Math.min(...ratios), Math.max(...ratios)]
  console.log(JSON.stringify({ valueBytes, plainMs, ratio: medianOf(ratios), range }))
} finally {
  await server.stop()
  rmSync(root, { recursive: true })
}
