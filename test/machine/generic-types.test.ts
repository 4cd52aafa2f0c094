// Generic machines and shared helpers keep their types. `npm run check` fails if they do not.
import { t } from 'tap'
import type { startNode } from '../../lib/embedded/node.ts'
import {
  type DefinedClient,
  defineMachine,
  type EffectHandlers,
  effect,
  type MachineDefinition,
  type machineClient,
  type ReadContext,
  type RuleContext,
  refusal,
  table
} from '../../lib/machine/machine.ts'
import { testMachine } from '../../lib/machine/testing/test-machine.ts'
import type { simulate } from '../../lib/sim/simulate.ts'

type Accepts<Wanted, Given> = Given extends Wanted ? true : false

async function echo<Value>(value: Value): Promise<Value[]> {
  const functions = { get: () => value }
  const { call, query } = testMachine(defineMachine({ state: {}, commands: functions, queries: functions }))
  return [await call.get(), await query.get()]
}

t.test('a generic result reaches the caller with its type', async t => t.strictSame(await echo(1n), [1n, 1n]))

t.test('a helper for the client of any machine takes a typed one', async t => {
  const machine = defineMachine({ state: { seats: table<string>() }, commands: { count: () => 1 } })
  type Client = DefinedClient<typeof machine>
  true satisfies Accepts<DefinedClient<MachineDefinition>, Client>
  true satisfies Accepts<ReturnType<typeof machineClient>, Client>
  false satisfies Accepts<Parameters<Client['history']>, ['seats', number]>
  t.equal(await testMachine(machine).call.count(), 1)
})

t.test('a helper can refuse without the type of the refusals', async t => {
  const state = { names: table<string>() }
  const find = (context: ReadContext<typeof state>, id: string) =>
    context.state.names.get(id) ?? context.refuse('MISSING')
  const check = (context: RuleContext<typeof state>, id: string) => (id ? find(context, id) : context.refuse('EMPTY'))
  const refusals = { MISSING: refusal(), EMPTY: refusal() }
  const { call, query } = testMachine(defineMachine({ state, refusals, commands: { check }, queries: { find } }))
  await t.rejects(call.check(''), { code: 'EMPTY' })
  await t.rejects(query.find('a'), { code: 'MISSING' })
})

t.test('a handler may return a literal, and only a declared one', async t => {
  const machine = defineMachine({
    state: {
      statuses: table<string>(),
      charge: effect<string, 'succeeded' | 'declined'>(),
      refund: effect<string, { status: 'done'; codes: [200, true]; lines: { kind: 'fee' }[] }>()
    },
    commands: { pay: ({ state }, id: string) => state.charge(id) },
    results: { charge: ({ state }, id, result) => state.statuses.set(id, result.ok ? result.value : result.cause) },
    queries: { status: ({ state }, id: string) => state.statuses.get(id) }
  })
  const [dataDir, workload, refund] = ['data', async () => {}, () => Promise.reject(new Error('no'))]
  void ((start: typeof startNode, run: typeof simulate) => [
    start({ dataDir, machine, effects: { charge: async () => 'succeeded', refund } }),
    start({ dataDir, machine, effects: { charge: async (_id: string) => 'succeeded', refund } }),
    start({ dataDir, machine, effects: { charge: _id => Promise.resolve('succeeded'), refund } }),
    start({
      dataDir,
      machine,
      effects: { charge: (id, { attempt }) => (id.length > attempt ? 'declined' : 'succeeded'), refund }
    }),
    start({ dataDir, machine, effects: { charge: async _id => 'succeeded', refund } }),
    start({ dataDir, machine, effects: { charge: _id => 'succeeded', refund } }),
    start({ dataDir, machine, effects: { charge: id => (id ? 'declined' : Promise.resolve('succeeded')), refund } }),
    start({ dataDir, machine, effects: { charge: _id => new Promise(resolve => resolve('succeeded')), refund } }),
    start({
      dataDir,
      machine,
      effects: {
        charge: { handler: () => 'declined', concurrency: 2 },
        refund: async () => ({ status: 'done', codes: [200, true], lines: [{ kind: 'fee' }] })
      }
    }),
    run({ machine, workload, effects: { charge: async () => 'succeeded' } }),
    run({ machine, workload, effects: { refund: () => ({ status: 'done', codes: [200, true], lines: [] }) } })
  ])
  type Charge = EffectHandlers<typeof machine>['charge']
  false satisfies Accepts<Charge, () => Promise<'paid'>>
  false satisfies Accepts<Charge, () => ''>
  false satisfies Accepts<Charge, (id: number) => 'declined'>
  const { call, query, settle } = testMachine(machine, { effects: { charge: async () => 'succeeded' } })
  await call.pay('a')
  await settle()
  t.equal(await query.status('a'), 'succeeded')
})

t.test('`where` and `bounds` may depend on an optional input', async t => {
  const invoices = table<{ status: 'open' | 'paid'; cents: number }>().indexed({
    indexes: { status: ['status', 'cents'] }
  })
  const machine = defineMachine({
    state: { invoices },
    commands: { add: ({ state }, status: 'open' | 'paid') => state.invoices.set(status, { status, cents: 5 }) },
    queries: {
      counts({ state }, status?: 'open' | 'paid') {
        const index = state.invoices.by.status
        const where = status && { status }
        const either = status ? { status } : {}
        type Query = Parameters<typeof index.count>[0]
        false satisfies Accepts<Query, { where: typeof where; bounds: { cents: { gt: 1 } } }>
        false satisfies Accepts<Query, { where: { cents: 5 } }>
        return [
          index.count({ where }),
          index.count({ where: either }),
          index.list({ where: status ? { status } : {} }).length,
          index.page({ ...(status && { where: { status, cents: 5 } }), limit: 9 }).entries.length,
          index.count({ bounds: status && { status: { gte: status } } })
        ]
      }
    }
  })
  const { call, query } = testMachine(machine)
  for (const status of ['open', 'paid'] as const) await call.add(status)
  t.strictSame(await query.counts(), [2, 2, 2, 2, 2])
  t.strictSame(await query.counts('paid'), [1, 1, 1, 1, 1])
})
