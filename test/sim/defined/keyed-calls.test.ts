// Idempotency keys, shared answers and `onRefusal` together, on simulated nodes.
import assert from 'node:assert/strict'
import { t } from 'tap'
import { defineMachine, type ReadContext, refusal, shared, table } from '../../../lib/machine/machine.ts'
import { StrettoError, simulate } from '../../../lib/sim/simulate.ts'
import { DefinedScenario } from '../../helpers/sim/defined-scenario.ts'

const state = { payments: table<number, number>(), removed: table<boolean>() }
const allPayments = shared((context: ReadContext<typeof state>) => context.state.payments.list().map(row => row.value))
const machine = defineMachine({
  state,
  refusals: { REMOVED: refusal<string>() },
  commands: {
    pay({ state: { payments } }, order: number) {
      const position = payments.list().length
      payments.set(position, order)
      return position
    },
    remove: (context, isRemoved: boolean) => context.state.removed.set('ann', isRemoved)
  },
  queries: {
    payments: (context, user: string) =>
      context.state.removed.get(user) ? context.refuse('REMOVED', user) : allPayments()
  }
})

t.test('clients that send the same orders under all faults pay each once, and get the same result', async t => {
  const results = new Map<number, number>()
  let replays = 0
  const { violations } = await simulate({
    nodes: 3,
    clients: 3,
    faults: 'all',
    duration: '4s',
    shrink: false,
    machine,
    async workload({ call, running, sleep }) {
      for (let order = 0; running(); await sleep(100)) {
        try {
          const position = await call.pay(order, { idempotencyKey: `order ${order}` })
          if (results.has(order)) replays++
          assert.equal(position, results.get(order) ?? position)
          results.set(order++, position)
        } catch (error) {
          if (!(error instanceof StrettoError)) throw error
        }
      }
    },
    check: ['same-state', ({ machines }) => machines[0].query.payments('bob').every((order, at) => order === at)]
  })
  t.strictSame(violations, [])
  t.ok(replays > 0, `${replays} replays`)
})

t.test('with onRefusal, a live query outlasts a refusal', async t => {
  const scene = new DefinedScenario(machine)
  await scene.elect()
  const { call, watch } = scene.connect()
  const answers = watch.payments('ann', { onRefusal: ({ code, data }) => `${code} ${data.toUpperCase()}` })
  const next = async () => (await scene.end(answers.next())).value
  t.strictSame(await next(), [])
  await scene.end(Promise.all([call.remove(true), call.pay(7)]))
  t.equal(await next(), 'REMOVED ANN')
  await t.rejects(scene.end(watch.payments('ann').next()), { code: 'REMOVED' })
  await t.rejects(scene.end(watch.payments('ann', { onRefusal: () => assert.fail('thrown') }).next()), /thrown/)
  await scene.end(call.remove(false))
  const [own, others] = [await next(), (await scene.end(watch.payments('bob').next())).value]
  t.strictSame([own, others], [[7], [7]])
  t.not(own, others, 'equal answers share no object')
  await t.rejects(scene.end(call.pay(8, { key: 'k' } as object)), /valid options: .*idempotencyKey/)
  t.throws(() => watch.payments('ann', { onRefusal: null as never }), /must be a function/)
  await scene.finish()
})
