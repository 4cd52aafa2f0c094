// Clusters of cores whose members restart, lose data and change at random: safe after each event, and with a leader
// once the faults have ended. FC_RUNS sets the number of schedules, SEED the first one.
import { t } from 'tap'
import { RandomSchedule } from '../helpers/raft/random-schedule.ts'
import { reportCases } from '../tools/runner/property-cases.ts'

const runs = Number(process.env['FC_RUNS'] ?? 600)
const first = Number(process.env['SEED'] ?? 1)
const events = 200
t.setTimeout(600_000 + runs * 100)

for (const [name, options] of [
  ['with corrupt logs', { corruption: true }],
  ['with leases', { leases: true, speeds: [0.9, 1, 1.1] }],
  ['with both', { corruption: true, leases: true }],
  ['with leases and slow writes', { slowWrites: true, leases: true, speeds: [0.9, 1, 1.1] }]
] as const) {
  t.test(`members that change and restart, ${name}`, async t => {
    const seen = { leaders: 0, commits: 0, leases: 0, reads: 0 }
    for (let seed = first; seed < first + runs; seed++) {
      const schedule = new RandomSchedule({ count: 1 + (seed % 5), seed, ...options })
      const { checker } = schedule.cluster
      try {
        // An event among slow writes covers more time, so it takes longer.
        schedule.run('slowWrites' in options ? events / 2 : events)
        schedule.heal()
      } catch (error) {
        return t.fail(`SEED=${seed} FC_RUNS=1: ${(error as Error).message}`)
      }
      seen.leaders += checker.leaders.size
      seen.commits += checker.commit
      seen.leases += checker.leases
      seen.reads += checker.reads
    }
    reportCases(t, runs)
    t.comment(JSON.stringify(seen))
    t.ok(seen.commits > runs && seen.leaders > runs && seen.reads > 0, 'enough leaders, commits and reads')
  })
}
