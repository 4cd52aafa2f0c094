// `simulate` with a machine of `defineMachine`: typed calls, invariants, effects, and what counts as a violation.
import { t } from 'tap'
import { defineMachine, effect, table, timer } from '../../../lib/machine/machine.ts'
import { type DefinedProcess, StrettoError, simulate } from '../../../lib/sim/simulate.ts'
import { ledger } from '../../helpers/machine/ledger.ts'

const brief = { nodes: 3, clients: 1, duration: 500, faults: 'none', shrink: false } as const

async function transfers({
  call,
  query,
  isRefusal,
  random,
  running,
  sleep
}: DefinedProcess<typeof ledger>): Promise<void> {
  while (running()) {
    const [from, to] = [`a${random(3)}`, `a${random(3)}`]
    try {
      if ((await query.account(from)) === undefined) await call.open({ name: from, overdraft: from === 'a0' })
      await call.transfer({ id: `t${random(1e6)}`, from, to, amount: 5n })
    } catch (error) {
      if (!isRefusal(error) && !(error instanceof StrettoError)) throw error
    }
    await sleep(100)
  }
}

t.test('a ledger stays balanced under all faults, and a seed gives the same run again', async t => {
  const digests: string[] = []
  for (const limits of ['production', 'small', 'small'] as const) {
    const { violations } = await simulate({
      ...brief,
      limits,
      clients: 3,
      faults: 'all',
      duration: '4s',
      machine: ledger,
      workload: transfers,
      check: [
        'same-state',
        ({ machines }) => machines[0].query.accounts().reduce((sum, { value }) => sum + value.balance, 0n) === 0n
      ],
      onSeed: ({ digest }) => digests.push(digest)
    })
    t.strictSame(violations, [])
  }
  t.equal(digests[1], digests[2])
})

t.test('a violated invariant has its name, and a smaller case', async t => {
  const { violations } = await simulate({
    ...brief,
    shrink: true,
    machine: ledger,
    workload: async ({ call }) => await call.open({ name: 'a', overdraft: false }),
    check: [{ name: 'empty', check: ({ machines }) => machines[0].query.account('a') === undefined }]
  })
  t.strictSame(
    violations.map(each => [each.invariant, each.case?.invariant]),
    [['empty', 'empty']]
  )
})

function bug(): never {
  throw new Error('a mistake')
}

const alarms = defineMachine({
  state: { rung: table<Date>(), alarm: timer(), broken: timer(), mail: effect<string>(), log: effect<string>() },
  commands: { set: ({ state }, name: 'alarm' | 'broken') => state[name].after('a', 100), bug },
  queries: { rung: ({ state }) => state.rung.get('a'), bug },
  timers: {
    alarm({ state, now }, key) {
      state.rung.set(key, now)
      state.mail(key)
      state.log(key)
    },
    broken: bug
  }
})

t.test('a bug is a violation, even if the program ignores the error', async t => {
  const programs: Record<string, (process: DefinedProcess<typeof alarms>) => Promise<unknown>> = {
    'command bug': ({ call }) => call.bug(),
    'query bug': ({ query }) => query.bug(),
    'timer broken': ({ call }) => call.set('broken')
  }
  for (const [name, program] of Object.entries(programs)) {
    const { violations } = await simulate({
      ...brief,
      machine: alarms,
      workload: async process => void (await program(process).catch(String))
    })
    t.match(violations[0], { invariant: 'rule-failed', message: `the ${name} has failed: Error: a mistake` })
  }
})

t.test('an async handler may fail, another may be missing, and a live query ends with the run', async t => {
  const attempts: string[] = []
  const years: (number | undefined)[] = []
  const { violations } = await simulate({
    ...brief,
    machine: alarms,
    effects: {
      async mail(key, { attempt }) {
        attempts.push(await Promise.resolve(`${key.toUpperCase()} ${attempt}`))
        if (attempt === 1) throw new Error('the server is down')
      }
    },
    async workload({ call, watch }) {
      await call.set('alarm')
      for await (const date of watch.rung()) years.push(date?.getUTCFullYear())
    }
  })
  t.strictSame({ violations, attempts, years }, { violations: [], attempts: ['A 1', 'A 2'], years: [undefined, 2030] })
})

t.test('options that do not fit the machine are refused', async t => {
  const valid = { machine: alarms, workload: async () => {} }
  for (const [options, message] of [
    [{ machine: alarms }, 'machine requires workload'],
    [{ ...valid, machine: { state: {}, commands: {} }, effects: {} }, 'pass them to defineMachine first'],
    [{ ...valid, upgradeFrom: () => {} }, 'upgradeFrom must be the result of defineMachine'],
    [{ ...valid, effects: { post: () => {} } }, 'the machine declares no effect post'],
    [{ ...valid, effects: { mail: 1 } }, 'needs a function for the effect mail'],
    [{ ...valid, effects: null }, 'effects must be an object'],
    [{ ...valid, machine: { ...alarms, version: 0 } }, 'version'],
    [{ effects: {} }, 'effects requires a machine of defineMachine']
  ] as const)
    await t.rejects(simulate(options as never), { code: 'BAD_REQUEST', message: new RegExp(message) })
})
