// What a read with the consistency `session` costs in the process of a node: node --import tsx
// bench/micro/session-reads.ts
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { startStore } from '../../lib/embedded/embed.ts'

const rounds = 25
const dataDir = mkdtempSync(join(tmpdir(), 'stretto-bench-'))
const [port] = await freePorts(1)
const store = await startStore({ id: 'n1', listen: `127.0.0.1:${port}`, dataDir })
await store.db.put('session/1', 'x'.repeat(256))

/** Microseconds for each read: the median over all rounds. */
async function measure(inFlight: number, reads: number): Promise<number> {
  const times: number[] = []
  for (let round = 0; round < rounds; round++) {
    let count = 0
    const begunAt = performance.now()
    const caller = async (): Promise<void> => {
      while (count++ < reads) await store.db.get('session/1', { consistency: 'session' })
    }
    await Promise.all(Array.from({ length: inFlight }, caller))
    times.push((1_000 * (performance.now() - begunAt)) / reads)
  }
  return times.toSorted((a, b) => a - b)[rounds >> 1]!
}

for (const [inFlight, reads] of [
  [1, 2_000],
  [64, 20_000]
] as const) {
  await measure(inFlight, reads)
  console.log(`${inFlight} at a time: ${(await measure(inFlight, reads)).toFixed(1)} us`)
}
await store.stop()
rmSync(dataDir, { recursive: true, force: true })
