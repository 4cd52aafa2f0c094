// A box office as a defined machine, and its sequential model. Each rule writes to a journal, which the model replays.
import assert from 'node:assert/strict'
import { defineMachine, effect, type RuleContext, refusal, table, timer } from '../../../lib/machine/machine.ts'

export interface Order {
  readonly id: string
  readonly seat: number
}

export interface Step extends Order {
  readonly kind: 'hold' | 'buy' | 'expire'
  readonly price: bigint
  readonly date: Date
}

export interface Plan {
  readonly steps: number
  readonly revenue: bigint
  /** The date at which the hold of each held seat expires. */
  readonly holds: ReadonlyMap<number, Date | undefined>
}

const holdMs = 150
const noTotals = { steps: 0, revenue: 0n }
const state = {
  holds: table<string, number>(),
  totals: table<typeof noTotals>(),
  journal: table<Step, number>(),
  expiry: timer<number>(),
  receipt: effect<string>()
}

function record(
  { state: { totals, journal }, now }: RuleContext<typeof state>,
  kind: Step['kind'],
  order: Order,
  price = 0n
): number {
  const { steps, revenue } = totals.get('all') ?? noTotals
  totals.set('all', { steps: steps + 1, revenue: revenue + price })
  journal.set(steps, { kind, ...order, price, date: now })
  return steps
}

/** Releases differ in their prices, without a new version. The rules write before they refuse, which must be undone. */
export function boxOffice(leastPrice: number) {
  return defineMachine({
    state,
    refusals: { CONFLICT: refusal<number>() },
    commands: {
      hold(context, order: Order) {
        const { holds, expiry } = context.state
        const step = record(context, 'hold', order)
        expiry.after(order.seat, holdMs)
        if (holds.get(order.seat) !== undefined) throw context.refuse('CONFLICT', step)
        holds.set(order.seat, order.id)
        return step
      },
      buy(context, order: Order) {
        const { holds, expiry, receipt } = context.state
        const step = record(context, 'buy', order, BigInt(leastPrice + context.random(10)))
        receipt(order.id)
        if (holds.get(order.seat) === undefined) throw context.refuse('CONFLICT', step)
        holds.delete(order.seat)
        expiry.cancel(order.seat)
        return step
      }
    },
    queries: {
      plan: ({ state: { totals, holds, expiry } }): Plan => ({
        ...(totals.get('all') ?? noTotals),
        holds: new Map(holds.list().map(({ key }) => [key, expiry.get(key)]))
      }),
      journal: ({ state: { journal } }) => journal.list().map(({ value }) => value)
    },
    timers: {
      expiry(context, seat) {
        record(context, 'expire', { id: `expiry of ${context.state.holds.get(seat)}`, seat })
        context.state.holds.delete(seat)
      }
    }
  })
}

export function allows({ holds }: Plan, kind: Step['kind'], seat: number): boolean {
  return holds.has(seat) !== (kind === 'hold')
}

/** Returns the plan before each step and after the last one. It throws if a single machine could not take the steps. */
export function replay(journal: readonly Step[]): readonly Plan[] {
  const plans: Plan[] = [{ ...noTotals, holds: new Map() }]
  assert.equal(new Set(journal.map(({ id }) => id)).size, journal.length, 'each step is taken once')
  for (const { kind, id, seat, price, date } of journal) {
    const plan = plans.at(-1)!
    assert.ok(allows(plan, kind, seat), `${id} is allowed`)
    if (kind === 'expire') assert.ok(date >= plan.holds.get(seat)!, `the ${id} is not early`)
    const holds = new Map(plan.holds)
    if (kind === 'hold') holds.set(seat, new Date(date.getTime() + holdMs))
    else holds.delete(seat)
    plans.push({ steps: plan.steps + 1, revenue: plan.revenue + price, holds })
  }
  return plans
}
