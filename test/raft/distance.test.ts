// Cores that are far apart follow the model of reads during faults. FC_RUNS sets the number of schedules.
import fc from 'fast-check'
import { t } from 'tap'
import { DistantSchedule } from '../helpers/raft/distant-schedule.ts'
import { reportCases } from '../tools/runner/property-cases.ts'

const runs = Number(process.env['FC_RUNS'] ?? 20)
t.setTimeout(600_000 + runs * 200)

t.test('each read and each lease of a distant leader has the replies of a quorum', async t => {
  const seen = new Set<string>()
  const property = fc.property(fc.noShrink(fc.noBias(fc.nat())), seed => {
    for (const [name, count] of Object.entries(new DistantSchedule(seed).run())) if (count > 0) seen.add(name)
  })
  fc.assert(property, { numRuns: runs })
  t.strictSame([...seen].toSorted(), ['forwardedReads', 'jointReads', 'leases', 'reads'])
  reportCases(t, runs)
})
