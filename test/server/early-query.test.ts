// A query that has begun before its read index was known.
import { t } from 'tap'
import type { Done } from '../../lib/base/env.ts'
import { EarlyQuery } from '../../lib/server/clients/early-query.ts'
import { scenario } from '../sim/scenarios/reads/idle-follower-misses-a-write.ts'

for (const hasEnded of [true, false]) {
  t.test(
    `an early answer that is ${hasEnded ? 'ready' : 'pending'} counts only if its state had the read index`,
    async t => {
      const answersFor = (readIndex: number): number[] => {
        const runs: Done<Uint8Array>[] = []
        const answers: number[] = []
        const early = new EarlyQuery(done => runs.push(done), 7)
        if (hasEnded) runs[0]!(null, Uint8Array.of(1))
        early.answer(readIndex, (_, body) => answers.push(...body))
        if (!hasEnded) runs[0]!(null, Uint8Array.of(1))
        runs[1]?.(null, Uint8Array.of(2))
        return answers
      }
      t.same([6, 7, 8].map(answersFor), [[1], [1], [2]])
    }
  )
}

t.test('a node of any role returns a write that it receives after the read, or in the same turn', async t => {
  await t.resolves(scenario())
})
