// Measures what `waitForBackup` costs: puts of a single ephemeral instance with and without the option, in turn.
//
//   npx tsx bench/micro/wait-for-backup.ts s3://BUCKET/PREFIX [turns, default 5] [seconds for each figure, default 4]
//
// Uses the service that the variables of a node name, and leaves a small backup for each run below the prefix. Prints
// one JSON line for each number of puts in flight, with the lowest, median and highest figure of all turns.
import { randomUUID } from 'node:crypto'
import { subscribe } from 'node:diagnostics_channel'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { startStore } from '../../lib/embedded/embed.ts'
import { medianOf, rounded } from '../runner/spread.ts'

const [url, turns = '5', seconds = '4'] = process.argv.slice(2)
if (url?.startsWith('s3://') !== true || !(Number(turns) >= 1 && Number(seconds) > 0)) {
  console.error('usage: npx tsx bench/micro/wait-for-backup.ts s3://BUCKET/PREFIX [TURNS] [SECONDS]')
  process.exit(2)
}

interface Request {
  readonly method: string
}

type Figures = Readonly<Record<string, number>>

/** How long each PUT to the bucket has taken, and the number of other requests, since they were last reset. */
let uploadMs: number[] = []
let otherRequests = 0
const sentAt = new WeakMap<Request, number>()
subscribe('undici:request:create', message => sentAt.set((message as { request: Request }).request, performance.now()))
subscribe('undici:request:headers', message => {
  const { request } = message as { request: Request }
  if (request.method === 'PUT') uploadMs.push(performance.now() - sentAt.get(request)!)
  else otherRequests++
})

for (const inFlight of [1, 16, 256]) {
  const [without, withOption]: [Figures[], Figures[]] = [[], []]
  for (let turn = 0; turn < Number(turns); turn++) {
    without.push(await measure(false, inFlight))
    withOption.push(await measure(true, inFlight))
  }
  console.log(JSON.stringify({ inFlight, without: rangesOf(without), with: rangesOf(withOption) }))
}

async function measure(waitForBackup: boolean, inFlight: number): Promise<Figures> {
  const dataDir = mkdtempSync(join(tmpdir(), 'stretto-bench-'))
  const backupTo = `${url}/${randomUUID()}`
  // The requests of a worker thread would not be counted.
  const store = await startStore({
    dataDir,
    listen: '127.0.0.1:0',
    ephemeral: true,
    backupTo,
    waitForBackup,
    thread: false
  })
  const putFor = async (ms: number): Promise<number[]> => {
    const tookMs: number[] = []
    const until = performance.now() + ms
    const work = async (caller: number): Promise<void> => {
      for (let calledAt = performance.now(); calledAt < until; calledAt = performance.now()) {
        await store.db.put(`key/${caller}`, 'x'.repeat(256))
        tookMs.push(performance.now() - calledAt)
      }
    }
    await Promise.all(Array.from({ length: inFlight }, (_, caller) => work(caller)))
    return tookMs
  }
  try {
    await putFor(500)
    uploadMs = []
    otherRequests = 0
    const tookMs = await putFor(Number(seconds) * 1_000)
    return {
      putMs: medianOf(tookMs),
      uploadMs: medianOf(uploadMs),
      putInUploads: medianOf(tookMs) / medianOf(uploadMs),
      putsPerUpload: tookMs.length / uploadMs.length,
      uploadsPerSecond: uploadMs.length / Number(seconds),
      otherRequestsPerSecond: otherRequests / Number(seconds)
    }
  } finally {
    await store.stop()
    rmSync(dataDir, { recursive: true })
  }
}

function rangesOf(runs: readonly Figures[]): Record<string, number[]> {
  const rangeOf = (name: string): [string, number[]] => {
    const figures = runs.map(run => run[name]!)
    return [name, [Math.min(...figures), medianOf(figures), Math.max(...figures)].map(figure => rounded(figure, 2))]
  }
  return Object.fromEntries(Object.keys(runs[0]!).map(rangeOf))
}
