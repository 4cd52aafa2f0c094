// A refusal inside an async function fails its run, and a function that catches a refusal keeps its result.
import { spawnSync } from 'node:child_process'
import v8 from 'node:v8'
import { t } from 'tap'
import { defineMachine, effect, type RuleContext, table, timer } from '../../lib/machine/machine.ts'
import { ManualLeader } from '../helpers/machine/manual-leader.ts'

const state = { rows: table<unknown>(), later: timer(), mail: effect<string[]>() }
type Context = RuleContext<typeof state>
type Check = (context: Pick<Context, 'refuse'>) => unknown

const message = /calls `refuse` inside an async function: make that function synchronous/
const ignore = (): void => {}
/** The test runner would report an unhandled rejection. */
const handled = (promise: Promise<unknown>): void => void promise.catch(ignore)

function catchRefusal({ refuse }: Pick<Context, 'refuse'>, then: () => unknown = ignore): void {
  try {
    refuse('NO')
  } catch {
    then()
  }
}

/** Each function checks first, and then changes its input and appends it to a row. */
function leaderWith(check: Check): ManualLeader {
  const append = (context: Context, items: unknown[]): void => {
    check(context)
    context.state.rows.set('all', [context.state.rows.get('all') ?? [], items.pop()].flat())
  }
  const machine = defineMachine({
    state,
    commands: {
      append,
      later: ({ state }) => state.later.after('timer', 0),
      mail: ({ state }) => state.mail(['mail'])
    },
    timers: { later: (context, key) => append(context, [key]) },
    results: { mail: append },
    queries: {
      last(context, items: unknown[]) {
        check(context)
        return items.pop()
      },
      all: ({ state }) => state.rows.get('all')
    }
  })
  return new ManualLeader(machine, { mail: ignore })
}

async function runTask(leader: ManualLeader, command: 'later' | 'mail'): Promise<void> {
  leader.call(command)
  for (let turn = 0; turn < 3; turn++) {
    leader.advance(100)
    await new Promise(resolve => setImmediate(resolve))
  }
}

t.test('a refusal that rejects a promise fails each kind of function, which changes nothing', async t => {
  const checks: Check[] = [
    ({ refuse }) => handled((async () => refuse('NO'))()),
    ({ refuse }) => handled(new Promise(() => refuse('NO'))),
    context => catchRefusal(context, () => handled((async () => context.refuse('SECOND'))())),
    context => handled((async () => catchRefusal(context, () => JSON.parse('another error')))())
  ]
  for (const check of checks) {
    const leader = leaderWith(check)
    for (const run of ['first', 'later'])
      t.throws(() => leader.call('append', [1]), { reason: 'rule-failed', message }, `the ${run} run`)
    t.equal(leader.query('all'), undefined)
    t.throws(() => leaderWith(check).query('last', [1]), { reason: 'rule-failed', message })
    for (const command of ['later', 'mail'] as const) {
      const leader = leaderWith(check)
      await runTask(leader, command)
      t.equal(leader.query('all'), undefined)
      t.match(leader.warnings[0]?.error, { message })
    }
  }
})

t.test('a function that catches a refusal takes effect once, whatever other promises it makes', async t => {
  const checks: Check[] = [
    catchRefusal,
    context => catchRefusal(context, async () => '<rejected>'),
    context => catchRefusal(context, () => new Promise(ignore)),
    async context => catchRefusal(context),
    context => [handled(Promise.reject(new Error('of a logger'))), catchRefusal(context)]
  ]
  for (const check of checks) {
    const leader = leaderWith(check)
    for (const last of [2, 3]) leader.call('append', [1, last])
    t.strictSame(leader.query('all'), [2, 3])
    t.equal(leaderWith(check).query('last', [1, 2]), 2)
    for (const [command, item] of [
      ['later', 'timer'],
      ['mail', 'mail']
    ] as const) {
      const leader = leaderWith(check)
      await runTask(leader, command)
      t.strictSame(leader.query('all'), [item])
    }
  }
})

t.test('an ordinary refusal needs no hook, and only the first caught one repeats its run', async t => {
  const hooks = t.capture(v8.promiseHooks, 'onSettled', () => ignore)
  const refusing = leaderWith(({ refuse }) => refuse('NO'))
  for (const input of [[1], [2]]) t.throws(() => refusing.call('append', input), { code: 'NO' })
  t.equal(hooks.calls.length, 0)
  let runs = 0
  const catching = leaderWith(context => catchRefusal(context, () => runs++))
  for (const input of [[1], [2], [3]]) catching.call('append', input)
  t.equal(runs, 4)
})

t.test('the process outlives the refusal, and still ends at any other unhandled rejection', async t => {
  const program = (then: string): string => `
    import { defineMachine } from '${new URL('../../lib/machine/machine.ts', import.meta.url).href}'
    import { ManualLeader } from '${new URL('../helpers/machine/manual-leader.ts', import.meta.url).href}'
    const check = async refuse => refuse('NO')
    const run = ({ refuse }) => [1, 2].forEach(async () => void (await check(refuse)))
    const leader = new ManualLeader(defineMachine({ state: {}, commands: { run } }))
    const call = input => { try { leader.call('run', input) } catch (error) { console.log(error.reason) } }
    call(1)
    ${then}`
  const run = (then: string) =>
    spawnSync(process.execPath, ['--import=tsx', '--input-type=module', '-e', program(then)], { encoding: 'utf8' })
  const later = `
    await new Promise(setImmediate)
    call(2)
    await new Promise(setImmediate)
    console.log(process.listenerCount('unhandledRejection'))`
  t.has(run(later), { status: 0, stdout: 'rule-failed\nrule-failed\n0\n' })
  t.match(run("call(2); Promise.reject(new Error('of the application'))"), { status: 1, stderr: /of the application/ })
})

t.test('the process outlives an async refusal whose run then fails for another reason', async t => {
  const program = `
    import { defineMachine } from '${new URL('../../lib/machine/machine.ts', import.meta.url).href}'
    import { ManualLeader } from '${new URL('../helpers/machine/manual-leader.ts', import.meta.url).href}'
    const check = async refuse => refuse('NO')
    const functions = {
      refuses: ({ refuse }) => (check(refuse), refuse('SECOND')),
      fails: ({ refuse }) => (check(refuse), null.field),
      promises: ({ refuse }) => check(refuse),
      cleansUp({ refuse }) { try { refuse('FIRST') } finally { check(refuse) } }
    }
    for (const [kind, method] of [['commands', 'call'], ['queries', 'query']])
      for (const name of Object.keys(functions)) {
        const leader = new ManualLeader(defineMachine({ state: {}, commands: {}, [kind]: functions }))
        try { leader[method](name) } catch (error) { console.log(error.reason ?? error.code) }
        await new Promise(setImmediate)
      }`
  t.has(spawnSync(process.execPath, ['--import=tsx', '--input-type=module', '-e', program], { encoding: 'utf8' }), {
    status: 0,
    stdout: 'SECOND\nrule-failed\nrule-failed\nFIRST\n'.repeat(2)
  })
})
