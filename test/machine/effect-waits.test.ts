// A handler names its wait with `postpone` or `backoff`, or gives up.
import { t } from 'tap'
import { defineMachine, type EffectAttempt, type EffectHandler, effect, table } from '../../lib/machine/machine.ts'
import { testMachine } from '../../lib/machine/testing/test-machine.ts'
import { firstDate } from '../helpers/machine/manual-leader.ts'

const machine = defineMachine({
  state: { ends: table<unknown>(), hook: effect<string>({ attempts: 3 }) },
  commands: { send: ({ state }, id: string) => state.hook(id, { id, orderingKey: 'acme' }) },
  results: { hook: ({ state, now }, id, result) => state.ends.set(id, [result, +now - firstDate]) },
  queries: { end: ({ state }, id: string) => state.ends.get(id) as [result: object, ms: number] }
})

async function run(hook: EffectHandler<string>, ids = ['a']) {
  const { call, query, settle, effects } = testMachine(machine, { effects: { hook } })
  for (const id of ids) await call.send(id)
  await settle('1d')
  return { effects, ends: await Promise.all(ids.map(id => query.end(id))) }
}

function fail(): never {
  throw new Error('refused')
}

t.test('`postpone` uses up no attempt, and the key waits', async t => {
  const attempts: number[] = []
  const { ends, effects } = await run(
    (id: string, { attempt, postpone }: EffectAttempt) => {
      if (attempts.push(attempt) <= 5) postpone('1m')
      return id
    },
    ['a', 'b']
  )
  t.strictSame(attempts, [1, 1, 1, 1, 1, 1, 1])
  t.strictSame(
    ends,
    ['a', 'b'].map(id => [{ id, ok: true, value: id }, 300_000])
  )
  t.strictSame(effects[0], { name: 'hook', id: 'a', data: 'a', orderingKey: 'acme' })
})

t.test('a handler that postpones and then throws has failed, and so has one with a wrong delay', async t => {
  for (const delay of ['1h', 'soon']) {
    const handler = (_: string, { postpone }: EffectAttempt) => (postpone(delay), fail())
    const [result, ms] = (await run({ handler, backoff: () => 10 })).ends[0]!
    t.match([result, ms], [{ ok: false, error: delay === '1h' ? 'refused' : 'the delay must be' }, 20])
  }
})

t.test('`backoff` names the exact wait, or gives up', async t => {
  const failure = { ok: false, cause: 'threw', error: 'gone' }
  const handler = (id: string): never => {
    throw Object.assign(new Error('gone'), { id })
  }
  const backoff = (failures: number, error: unknown) => ((error as { id: string }).id === 'a' ? null : failures * 7_000)
  t.strictSame((await run({ handler, backoff }, ['a', 'b'])).ends, [
    [{ id: 'a', ...failure }, 0],
    [{ id: 'b', ...failure }, 21_000]
  ])
})

t.test('a duration as `backoff` doubles', async t => {
  const [, ms] = (await run({ handler: fail, backoff: '1m' })).ends[0]!
  t.ok(ms >= 135_000 && ms <= 180_000, `${ms} ms`)
  await t.rejects(run({ handler: fail, backoff: 'soon' as never }), /backoff must be/)
})

t.test('a `backoff` with a mistake leaves the default wait', async t => {
  for (const backoff of [fail, () => undefined, async () => fail()]) {
    const [, ms] = (await run({ handler: fail, backoff: backoff as never })).ends[0]!
    t.ok(ms >= 2_250 && ms <= 3_000, `${ms} ms`)
  }
})
