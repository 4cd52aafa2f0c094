// Random fault schedules from fast-check violate no invariant. A failure is reported as its smallest case.
import fc from 'fast-check'
import { t } from 'tap'
import { type FaultClass, faultNames } from '../../lib/sim/faults/schedule.ts'
import { type Case, formatCase, runCase } from '../../lib/sim/shrink/case.ts'
import { type ShrunkRun, shrinkCase } from '../../lib/sim/shrink/shrink.ts'
import { anySchedule } from '../helpers/sim/arbitrary-sim-case.ts'
import { reportCases } from '../tools/runner/property-cases.ts'

const runs = Number(process.env['FC_RUNS'] ?? 24)
/** Repeats the cases of an earlier failure, or only the one that failed. */
const repeat = {
  ...(process.env['FC_SEED'] !== undefined && { seed: Number(process.env['FC_SEED']) }),
  ...(process.env['FC_PATH'] !== undefined && { path: process.env['FC_PATH'] })
}
t.setTimeout(600_000 + runs * 10_000)

/** All fault classes, two of them, or one. */
const anyKinds: fc.Arbitrary<readonly FaultClass[]> = fc.oneof(
  fc.constant(faultNames),
  fc.subarray([...faultNames], { minLength: 1, maxLength: 2 })
)

const partitions: readonly FaultClass[] = ['partition', 'one-way', 'bridge', 'ring', 'flapping', 'isolate-leader']

function anyCase(durationMs: number, classes: fc.Arbitrary<readonly FaultClass[]>): fc.Arbitrary<Case> {
  const sizes = fc.record({ nodes: fc.constantFrom(3, 5, 4), clients: fc.integer({ min: 1, max: 4 }), kinds: classes })
  return sizes.chain(({ nodes, clients, kinds }) =>
    fc.record({
      seed: fc.nat(),
      nodes: fc.constant(nodes),
      clients: fc.constant(clients),
      durationMs: fc.constant(durationMs),
      schedule: anySchedule({ nodes, durationMs, eventsMin: 1, eventsMax: 12, kinds })
    })
  )
}

interface Failure {
  readonly found: Case
  readonly seed: number
  readonly path: string
}

/** The first failing case. fast-check does not shrink it: runs are expensive, and `shrinkCase` needs fewer. */
async function firstFailure(
  cases: fc.Arbitrary<Case>,
  numRuns: number,
  run: (tried: Case) => Promise<ShrunkRun>
): Promise<Failure | null> {
  const property = fc.asyncProperty(cases, async found => (await run(found)).violation === null)
  const { failed, counterexample, seed, counterexamplePath } = await fc.check(property, {
    ...repeat,
    numRuns,
    endOnFailure: true
  })
  return failed ? { found: counterexample![0], seed, path: counterexamplePath! } : null
}

/** The message of a failure, with everything needed to repeat it. */
async function messageOf({ found, seed, path }: Failure, run: (tried: Case) => Promise<ShrunkRun>): Promise<string> {
  const { case: smallest, violation, runs, minimal } = await shrinkCase(found, { run, runsMax: 150 })
  return `${violation.invariant}: ${violation.message}
fast-check found it (FC_SEED=${seed} FC_PATH=${path}), and ${runs} runs made ${minimal ? 'as little as possible' : 'less'} of it.
Put this into a file of test/sim/regressions, with a note, and see it again: npx stretto sim --schedule FILE
${formatCase(smallest)}`
}

for (const [faults, classes] of [
  ['network partitions', fc.constant(partitions)],
  ['faults of network, disks and processes', anyKinds]
] as const) {
  t.test(`concurrent calls to whole nodes stay linearizable under ${faults}`, async t => {
    let operations = 0
    const run = async (found: Case): Promise<ShrunkRun> => {
      const report = await runCase(found)
      operations += report.operations
      return report
    }
    const failure = await firstFailure(anyCase(1_500, classes), runs, run)
    t.equal(failure === null ? '' : await messageOf(failure, runCase), '')
    t.ok(operations > runs * 5, `${operations} calls of clients`)
    reportCases(t, runs)
  })
}

t.test('a failure is reported with its smallest case and the seed that repeats it', async t => {
  const run = async ({ schedule, durationMs }: Case): Promise<ShrunkRun> => {
    const broken = schedule.some(({ kind, at }) => kind === 'crash' && at > 200)
    return { violation: broken ? { invariant: 'IS1', message: 'two lead' } : null, virtualMs: durationMs }
  }
  const failure = await firstFailure(anyCase(1_000, anyKinds), 1_000, run)
  const text = await messageOf(failure!, run)
  t.match(text, /^IS1: two lead\nfast-check found it \(FC_SEED=-?\d+ FC_PATH=[\d:]+\)/)
  t.match(text, /"schedule": \[\{ "at": \d{3}, "kind": "crash", "node": 0, "ms": 0, "amount": 0 \}\]/)
})

t.test('fast-check itself can shrink 40 faults to the two that matter', async t => {
  const schedules = anySchedule({ nodes: 5, durationMs: 10_000, eventsMax: 40 })
  const property = fc.property(schedules, schedule => {
    const torn = schedule.findIndex(({ kind }) => kind === 'torn')
    return torn < 0 || !schedule.slice(torn).some(({ kind, ms }) => kind === 'pause' && ms >= 60)
  })
  const { counterexample, numShrinks } = fc.check(property, { numRuns: 1_000, seed: 4 })
  t.same(counterexample, [
    [
      { at: 0, kind: 'torn', node: 0, ms: 0, amount: 0 },
      { at: 0, kind: 'pause', node: 0, ms: 60, amount: 0 }
    ]
  ])
  t.ok(numShrinks < 60, `${numShrinks} steps`)
})
