// Generic machines and shared helpers keep their types. `npm run check` fails if they do not.
import { t } from 'tap'
import { defineMachine, type ReadContext, type RuleContext, refusal, table } from '../../lib/machine/machine.ts'
import { testMachine } from '../../lib/machine/testing/test-machine.ts'

async function echo<Value>(value: Value): Promise<Value[]> {
  const functions = { get: () => value }
  const { call, query } = testMachine(defineMachine({ state: {}, commands: functions, queries: functions }))
  return [await call.get(), await query.get()]
}

t.test('a generic result reaches the caller with its type', async t => t.strictSame(await echo(1n), [1n, 1n]))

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
