// Cores that are far apart follow the model of reads, and elect a leader. FC_RUNS sets the number of schedules.
import fc from 'fast-check'
import { t } from 'tap'
import { leaseMsDefault } from '../../lib/raft/config.ts'
import { oneCampaignMs, runElection } from '../helpers/raft/distant-election.ts'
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

const someMembers = fc.subarray([1, 2, 3, 4, 5, 6])
const plans = fc
  .record({
    count: fc.integer({ min: 3, max: 7 }),
    seed: fc.nat(1_000_000),
    oneWayMs: fc.integer({ min: 20, max: 200 }),
    leaseMs: fc.constantFrom(0, leaseMsDefault),
    isJoint: fc.boolean(),
    ahead: someMembers
  })
  // Two remaining voters do not survive the loss of their leader.
  .filter(({ count, isJoint }) => count > 3 || !isJoint)

t.test('distant voters that lose their leader together elect the next one in two round trips', async t => {
  const property = fc.property(plans, plan => {
    const { ms, terms } = runElection(plan)
    return terms === 1 && ms <= oneCampaignMs(plan)
  })
  fc.assert(property, { numRuns: 5 * runs })
  reportCases(t, 5 * runs)
})

t.test('a leader is elected if one voter with the latest log has all its links, also beside release 0.9.0', async t => {
  const property = fc.property(plans, fc.nat(), someMembers, someMembers, (plan, choice, limited, cutOff) => {
    const centre = 1 + (choice % (plan.count - 1))
    const reaches = (from: number, to: number): boolean => from === centre || to === centre || !cutOff.includes(to)
    runElection({ ...plan, ahead: [...plan.ahead, centre], limited, reaches })
  })
  fc.assert(property, { numRuns: 3 * runs })
  reportCases(t, 3 * runs)
})
