// Shrinking of failing cases: only the necessary faults remain, in a limited number of runs, and always the same ones.
import fc from 'fast-check'
import { t } from 'tap'
import { assertionError } from '../../lib/base/assert.ts'
import type { StrettoError } from '../../lib/base/errors/errors.ts'
import type { FaultClass, FaultEvent } from '../../lib/sim/faults/schedule.ts'
import type { Case } from '../../lib/sim/shrink/case.ts'
import { type ShrinkProgress, type ShrunkRun, shrinkCase } from '../../lib/sim/shrink/shrink.ts'
import { anySchedule } from '../helpers/sim/arbitrary-sim-case.ts'

const durationMs = 30_000

/** 40 faults, among them a crash of the leader, a partition within a second of it, and a later torn write. */
const large: Case = {
  seed: 42,
  nodes: 5,
  clients: 4,
  durationMs,
  schedule: [
    ...fc.sample(anySchedule({ nodes: 5, durationMs, eventsMax: 37, eventsMin: 37, kinds: ['drop', 'clock'] }), {
      seed: 1,
      numRuns: 1
    })[0]!,
    { at: 11_337, kind: 'crash', node: 'leader', ms: 1_234, amount: 7.3 } as const,
    { at: 11_842, kind: 'partition', node: 3, ms: 2_711, amount: 0.333 } as const,
    { at: 19_004, kind: 'torn', node: 4, ms: 17, amount: 0.8 } as const
  ].toSorted((a, b) => a.at - b.at)
}

/** Fails if the schedule has these three faults, with at least two clients and three nodes. */
function breaksByThree({ schedule, clients, nodes }: Case): boolean {
  const first = (kind: FaultClass, suits: (event: FaultEvent) => boolean): FaultEvent | undefined =>
    schedule.find(event => event.kind === kind && suits(event))
  const crash = first('crash', ({ node }) => node === 'leader' || node === 1)
  if (crash === undefined || clients < 2 || nodes < 3) return false
  const partition = first('partition', ({ at, ms }) => Math.abs(at - crash.at) < 1_000 && ms >= 500)
  return partition !== undefined && first('torn', ({ at }) => at > crash.at) !== undefined
}

function fake(breaks: (tried: Case) => boolean, invariant = 'IS5'): (tried: Case) => Promise<ShrunkRun> {
  return async tried => ({ violation: breaks(tried) ? { invariant, message: 'as planted' } : null, virtualMs: 24_321 })
}

t.test('40 faults are reduced to the three that matter, with the smallest cluster and round times', async t => {
  t.equal(large.schedule.length, 40)
  const told: ShrinkProgress[] = []
  const shrunk = await shrinkCase(large, { run: fake(breaksByThree), seeds: 0, progress: each => told.push(each) })
  t.same(shrunk.case, {
    seed: 42,
    nodes: 3,
    clients: 2,
    durationMs: 100,
    workload: { keys: 1, kinds: ['put'], restMs: 2_000 },
    schedule: [
      { at: 0, kind: 'crash', node: 1, ms: 0, amount: 0 },
      { at: 0, kind: 'partition', node: 0, ms: 600, amount: 0 },
      { at: 10, kind: 'torn', node: 0, ms: 0, amount: 0 }
    ],
    invariant: 'IS5'
  })
  t.ok(shrunk.minimal)
  t.equal(told.length, shrunk.runs)
  t.same(
    told.map(({ runs }) => runs),
    told.map((_, at) => at + 1)
  )
  t.ok(shrunk.runs < 130, `${shrunk.runs} runs`)
  t.same([...new Set(told.map(({ stage }) => stage))], ['confirm', 'workload', 'nodes', 'faults', 'targets', 'times'])
})

t.test('exactly the necessary faults remain, and each time the same', async t => {
  let runsMost = 0
  const needs = fc.uniqueArray(fc.nat(59), { minLength: 1, maxLength: 3 })
  const schedule = anySchedule({ nodes: 5, durationMs, eventsMin: 60, eventsMax: 60 })
  const property = fc.asyncProperty(schedule, needs, async (schedule, positions) => {
    const needed = positions.map(position => schedule[position]!.kind)
    const count = (kind: FaultClass, { schedule }: Pick<Case, 'schedule'>): number =>
      schedule.filter(event => event.kind === kind).length
    // The number of faults needed of each kind.
    const least = new Map(needed.map(kind => [kind, needed.filter(each => each === kind).length]))
    const run = fake(tried => [...least].every(([kind, times]) => count(kind, tried) >= times))
    const one = await shrinkCase({ ...large, schedule }, { run })
    t.same(one.case.schedule.map(({ kind }) => kind).sort(), needed.toSorted())
    t.equal(one.case.nodes, 1)
    t.same(await shrinkCase({ ...large, schedule }, { run }), one)
    runsMost = Math.max(runsMost, one.runs)
  })
  await fc.assert(property, { numRuns: 40 })
  t.ok(runsMost < 250, `at most ${runsMost} runs`)
})

t.test('a smaller case may use another seed', async t => {
  const run = fake(({ seed, nodes, schedule }) => schedule.length >= 2 && (seed === 42 ? nodes === 5 : seed === 2))
  const given = await shrinkCase(large, { run, seeds: 0 })
  t.match(given.case, { seed: 42, nodes: 5 })
  const other = await shrinkCase(large, { run })
  t.match(other.case, { seed: 2, nodes: 1 })
  t.equal(other.case.schedule.length, 2)
})

t.test('the number of runs is limited, and the result then marked as not minimal', async t => {
  const run = fake(breaksByThree)
  const few = await shrinkCase(large, { run, runsMax: 20 })
  t.match(few, { runs: 20, minimal: false })
  t.ok(breaksByThree(few.case))
  t.ok(few.case.schedule.length < 40)
  let asked = 0
  const stopped = await shrinkCase(large, { run, stop: () => ++asked > 4 })
  t.match(stopped, { runs: 5, minimal: false, violation: { invariant: 'IS5', message: 'as planted' } })
  t.match(await shrinkCase(large, { run, stop: () => true }), { runs: 1, minimal: false })
})

t.test('only the same failure counts as a reproduction', async t => {
  await t.rejects(shrinkCase(large, { run: fake(() => false) }), {
    code: 'BAD_REQUEST',
    message: 'the case does not break any invariant, so there is nothing to shrink'
  } satisfies Partial<StrettoError>)
  await t.rejects(shrinkCase({ ...large, invariant: 'IS1' }, { run: fake(() => true) }), {
    message: 'the case does not break IS1, so there is nothing to shrink'
  })
  const twoOf =
    (code: string, more: string, fewer: string) =>
    async ({ schedule: { length } }: Case): Promise<ShrunkRun> => ({
      violation: length > 9 ? { invariant: 'IX1', message: more } : { invariant: code, message: fewer },
      virtualMs: 0
    })
  const other = await shrinkCase(large, { run: twoOf('IK1', 'a text', 'a text') })
  t.equal(other.case.schedule.length, 10)
  const assertion = await shrinkCase(large, { run: twoOf('IX1', 'a text', 'another text') })
  t.equal(assertion.case.schedule.length, 10)
  const stack = await shrinkCase(large, { run: twoOf('IX1', 'a text\n at 1:2', 'a text\n at 3:4') })
  t.equal(stack.case.schedule.length, 0)
  const [at7, at3] = [7, 3].map(index => assertionError('a text', { index }).message)
  const values = await shrinkCase(large, { run: twoOf('IX1', at7!, at3!) })
  t.equal(values.case.schedule.length, 0, 'an assertion is the same with other values')
})
