// When a member counts as unable to use the backup. The scenarios of the simulator show what follows from that.
import fc from 'fast-check'
import { t } from 'tap'
import { readingAfter } from '../../lib/backup/access/backup-access.ts'
import { isImpaired, type MemberAccess } from '../../lib/node/backup/backup-health.ts'

/** What a member reports after each of its probes. A probe fails if it meets the outage at any time. */
function reportsOf(
  probes: readonly (readonly [pauseMs: number, ms: number])[],
  from: number,
  to: number
): MemberAccess[] {
  let [reading, now]: [ReturnType<typeof readingAfter> | null, number] = [null, 0]
  return probes.map(([pauseMs, ms]) => {
    const begunAt = now + pauseMs
    now = begunAt + ms
    reading = readingAfter(reading, begunAt < to && now >= from ? 'it is away' : null, begunAt, now)
    return { state: reading.problem === null ? 'able' : 'failing', from: reading.from, to: reading.to }
  })
}

void t.test('an outage that hits all members impairs none, however their probes and reports are timed', async t => {
  const probes = fc.array(fc.tuple(fc.nat(20_000), fc.nat(6_000)), { maxLength: 30, size: 'max' })
  // A member whose probes lie on both sides of the outage has seen nothing of it.
  const outageMs = fc.integer({ min: 5_001, max: 100_000 })
  const property = fc.property(probes, probes, fc.nat(60_000), outageMs, (one, other, from, ms) => {
    const others = reportsOf(other, from, from + ms)
    return reportsOf(one, from, from + ms).every(report => !isImpaired(report, others))
  })
  t.doesNotThrow(() => fc.assert(property, { numRuns: 500 }))
})

void t.test('a member is impaired after 4 s of failures beside successes, and stays so by its own word', async t => {
  const able = { state: 'able', from: 1_000, to: 9_000 } as const
  t.equal(isImpaired({ state: 'failing', from: 0, to: 4_999 }, [able]), false)
  t.equal(isImpaired({ state: 'failing', from: 0, to: 5_000 }, [able]), true)
  t.equal(isImpaired({ state: 'failing', from: 0, to: 9_000 }, [{ ...able, state: 'failing' }]), false)
  t.equal(isImpaired({ state: 'impaired', from: 0, to: 0 }, []), true)
})
