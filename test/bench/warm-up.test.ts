// The order in which the benchmark prepares its systems does not decide how warm they are.
import { t } from 'tap'
import { KeyValueStore } from '../../bench/systems/key-value-store.ts'
import type { LoadJob } from '../../bench/systems/loads/load.ts'

const job = { operation: 'get', keys: 1, valueBytes: 1, pace: { inFlight: 1 }, connections: 1, leadInMs: 0 }

t.test('a system that has waited long since its warm-up renews it once', async t => {
  let now = 0
  t.capture(performance, 'now', () => now)
  const turnsAfter = async (waitMs: number): Promise<number[]> => {
    const turns: number[] = []
    const run = async ({ durationMs }: LoadJob) => (turns.push(durationMs), { figures: {} })
    const store = new KeyValueStore('', { fill: async () => {}, run }, null)
    await store.warmUp({ ...job, durationMs: 1_000 }, 600)
    now += waitMs
    for (let round = 0; round < 2; round++) await store.renewWarmUp({ ...job, durationMs: 1_000 })
    return turns
  }
  t.strictSame(await turnsAfter(9_000), [300, 300])
  t.strictSame(await turnsAfter(60_000), [300, 300, 6_000])
})
