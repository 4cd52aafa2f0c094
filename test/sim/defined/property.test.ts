// A defined machine with timers, effects and a live query follows its sequential model through faults and a deploy.
import assert from 'node:assert/strict'
import fc from 'fast-check'
import { t } from 'tap'
import { type DefinedProcess, faultNames, StrettoError, simulate } from '../../../lib/sim/simulate.ts'
import { anySchedule } from '../../helpers/sim/arbitrary-sim-case.ts'
import { reportCases } from '../../tools/runner/property-cases.ts'
import { allows, boxOffice, type Order, type Plan, replay, type Step } from './box-office.ts'

type Process = DefinedProcess<ReturnType<typeof boxOffice>>

const numRuns = Number(process.env['FC_RUNS'] ?? 6)
const durationMs = 3_000
const [oldPrice, newPrice] = [10, 100]
t.setTimeout(600_000 + numRuns * 10_000)

/** What the clients and the handler of one run have seen. */
class Observations {
  journal: readonly Step[] = []
  readonly plans: Plan[] = []
  /** The position of each order in the journal, or -1 if it was not applied. An unknown fate has no entry. */
  readonly positions = new Map<string, number>()
  readonly refusals: { kind: Step['kind']; seat: number; steps: number }[] = []
  /** The order of each receipt, by the id of its effect. */
  readonly receipts = new Map<string, string>()
  liveAnswers = 0

  async watch({ watch, running }: Process): Promise<void> {
    let steps = 0
    while (running()) {
      try {
        for await (const plan of watch.plan()) {
          assert.ok(plan.steps >= steps, 'a live query never goes back')
          steps = plan.steps
          this.plans.push(plan)
          this.liveAnswers++
        }
      } catch (error) {
        if (!(error instanceof StrettoError)) throw error
      }
    }
  }

  async shop(client: Process): Promise<void> {
    const { query, random, running, sleep } = client
    for (let round = 0; running(); round++) {
      const orders = Array.from({ length: 1 + random(3) }, (_, at) => ({
        id: `${client.process} ${round} ${at}`,
        seat: random(4)
      }))
      try {
        await Promise.all(orders.map(order => this.#order(client, random(2) === 0 ? 'hold' : 'buy', order)))
        this.plans.push(await query.plan(undefined, { consistency: random(3) === 0 ? 'stale' : 'linearizable' }))
      } catch (error) {
        if (!(error instanceof StrettoError)) throw error
      }
      await sleep(random(200))
    }
  }

  compareWithModel(): void {
    const { journal } = this
    const plans = replay(journal)
    for (const plan of this.plans) assert.deepEqual(plan, plans[plan.steps])
    for (const [id, position] of this.positions)
      assert.equal(
        journal.findIndex(step => step.id === id),
        position
      )
    for (const { kind, seat, steps } of this.refusals)
      assert.ok(!allows(plans[steps]!, kind, seat), 'a refusal has a cause')
    const sales = journal.filter(({ kind }) => kind === 'buy').map(({ id }) => id)
    assert.deepEqual([...this.receipts.values()].toSorted(), sales.toSorted())
  }

  async #order({ call, resolve, isRefusal, random }: Process, kind: 'hold' | 'buy', order: Order): Promise<void> {
    try {
      // The short timeout leaves many fates unknown.
      this.positions.set(order.id, await call[kind](order, { timeout: random(4) === 0 ? 5 : 800 }))
    } catch (error) {
      if (isRefusal(error, 'CONFLICT')) this.refusals.push({ kind, seat: order.seat, steps: error.data })
      else if (!(error instanceof StrettoError)) throw error
      const outcome = error.fate === 'unknown' ? await resolve[kind](error.operationId!, { timeout: 800 }) : error.fate
      if (outcome === 'not-applied') this.positions.set(order.id, -1)
      else if (outcome !== 'expired' && !outcome.applied.resultGone)
        this.positions.set(order.id, outcome.applied.result)
    }
  }
}

const anyRun = fc.constantFrom(3, 3, 5).chain(nodes => {
  const shape = { nodes, durationMs, eventsMin: 1, eventsMax: 2 }
  const schedules = fc.tuple(
    anySchedule({ ...shape, kinds: ['partition', 'one-way', 'isolate-leader'] }),
    anySchedule({ ...shape, kinds: ['crash', 'crash-all', 'lost-writes'] }),
    anySchedule({ ...shape, eventsMax: 4, kinds: faultNames })
  )
  return fc.record({
    seed: fc.nat(),
    nodes: fc.constant(nodes),
    schedule: schedules.map(all => all.flat().toSorted((one, other) => one.at - other.at))
  })
})

t.test('a defined machine follows its model through partitions, crashes and changed rules', async t => {
  const runs: Observations[] = []
  const property = fc.asyncProperty(anyRun, async run => {
    const seen = new Observations()
    runs.push(seen)
    const { violations } = await simulate({
      ...run,
      clients: 3,
      duration: durationMs,
      shrink: false,
      machine: boxOffice(newPrice),
      upgradeFrom: boxOffice(oldPrice),
      effects: {
        async receipt(order, { id, attempt }) {
          if (attempt === 1 && id < '4') throw new Error('the mail server is down')
          seen.receipts.set(id, order)
        }
      },
      workload: async client => void (await Promise.all([seen.shop(client), seen.watch(client)])),
      checkEvery: '1s',
      check: [
        'same-state',
        ({ machines }) => {
          seen.plans.push(...machines.map(({ query }) => query.plan()))
          seen.journal = machines.toSorted((one, other) => other.revision - one.revision)[0]!.query.journal()
        }
      ]
    })
    assert.deepEqual(
      violations.map(({ invariant, message }) => `${invariant}: ${message}`),
      []
    )
    seen.compareWithModel()
  })
  // The run without faults makes it certain that each kind of step occurs.
  await fc.assert(property, { numRuns, endOnFailure: true, examples: [[{ seed: 1, nodes: 3, schedule: [] }]] })
  const steps = runs.flatMap(({ journal }) => journal)
  t.ok(
    steps.some(({ kind }) => kind === 'expire'),
    `timers have taken some of ${steps.length} steps`
  )
  const releases = new Set(steps.filter(({ kind }) => kind === 'buy').map(({ price }) => price >= newPrice))
  t.equal(releases.size, 2, 'both releases have sold seats')
  t.ok(
    runs.some(({ refusals, liveAnswers }) => refusals.length > 0 && liveAnswers > 10),
    'refusals and live answers occur'
  )
  reportCases(t, numRuns)
})
