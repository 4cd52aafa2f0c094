// Reads with `maxStaleness` beside a follower whose link from the leader is full for a while.
import { cost, duration, incidents, type Scenario } from '../scenario.ts'
import { Load } from '../testbed/load.ts'
import { farMs } from '../testbed/regions.ts'
import { onStore } from '../testbed/testbed.ts'

const maxStaleness = 1_000

/** The leader commits with a voter in its own region, so the follower in B falls behind by about three seconds. */
export function staleBesideImport(place: 'B' | 'b'): Scenario {
  return onStore({ nodes: 'AAB', roundTripMs: farMs, bytesPerMs: 250 }, async testbed => {
    const [writer, reader] = await Promise.all([testbed.connect(), testbed.connect(place)])
    const writes: { readonly revision: number; readonly at: number }[] = []
    const write = async () => writes.push({ revision: (await writer.put('key', 'value')).revision, at: testbed.now })
    let missedMs = 0
    const read = async (): Promise<void> => {
      const calledAt = testbed.now
      const { entry } = await reader.read('key', { consistency: 'stale', maxStaleness })
      const missed = writes.find(({ revision }) => revision > (entry?.modRevision ?? 0))
      missedMs = Math.max(missedMs, calledAt - (missed?.at ?? calledAt))
    }
    const readFor = (ms: number): Promise<Load> => new Load(testbed).arrivals(20, ms, read)
    new Load(testbed).callers(1, write, 100)
    await readFor(1_000)
    const before = await readFor(1_000)
    void new Load(testbed).arrivals(40, 1_000, at => writer.put(`import/${at}`, 'x'.repeat(25_000)))
    const during = await readFor(8_000)
    const after = await readFor(1_000)
    return {
      'oldest missed write, ms': duration(missedMs, maxStaleness),
      'longest read before, round trips': cost(before.waitMs(1) / farMs, 0),
      'median read afterwards, round trips': cost(after.waitMs(0.5) / farMs, 0),
      failures: incidents(before.errors.length + during.errors.length + after.errors.length, 0)
    }
  })
}
