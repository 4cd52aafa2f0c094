// The workload `contention` of the benchmark: its counts, its check of the totals, its figures and its options.
import { setImmediate as nextTurn } from 'node:timers/promises'
import { t } from 'tap'
import { counterCount, numbersBelow, type Transaction } from '../../bench/contention/applications/application.ts'
import { findFault } from '../../bench/contention/audit.ts'
import { startCallers, type Tally } from '../../bench/contention/callers.ts'
import { type CallName, caseNames } from '../../bench/contention/calls.ts'
import { figuresOf } from '../../bench/contention/figures.ts'
import type { Turn } from '../../bench/contention/system.ts'
import { tablesOf } from '../../bench/contention/tables.ts'
import { type Fate, StrettoError } from '../../lib/base/errors.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'

type Run = (tx: Transaction) => Promise<void>
/** Decides when and how often the function of a call runs. `apply` runs it on the data, without any isolation. */
type Schedule = (apply: () => Promise<void>) => Promise<void>

/** Lets each caller make one call of a store in memory, and checks the totals. */
async function callOnce(call: CallName, callers: number, schedule: Schedule) {
  const counters = Array.from({ length: counterCount }, () => 0)
  const tickets: number[] = []
  const tx: Transaction = {
    read: async numbers => numbers.map(number => counters[number]!),
    async write(numbers, values) {
      for (const [at, number] of numbers.entries()) counters[number] = values[at]!
    },
    countRows: async () => tickets.length,
    insertRow: async ticket => tickets.push(ticket)
  }
  const transact = (_: number, run: Run) => schedule(() => run(tx))
  const tally = await startCallers({ transact }, 0, call, numbersBelow(callers))()
  return { tally, fault: findFault({ counters, tickets }, [tally]) }
}

function oneAtATime(): Schedule {
  let last = nextTurn()
  return apply => {
    last = last.then(apply)
    return last
  }
}

function failing(fate: Fate, { applies }: { readonly applies: boolean }): Schedule {
  return async apply => {
    if (applies) await apply()
    throw new StrettoError('TIMED_OUT', 'the call has timed out', { fate })
  }
}

t.test('the totals of serial transactions are right', async t => {
  for (const call of [...caseNames, 'short'] as const) {
    const callers = call === 'long' ? 1 : 20
    const { tally, fault } = await callOnce(call, callers, oneAtATime())
    t.strictSame([fault, tally.commits, tally.runs, tally.failures], [null, callers, callers, []], call)
  }
})

t.test('the check finds lost, repeated and unisolated transactions', async t => {
  const faultOf = async (...args: Parameters<typeof callOnce>) => (await callOnce(...args)).fault
  t.equal(await faultOf('record', 3, apply => apply()), 'counter 0 is 1 instead of 3')
  t.equal(await faultOf('separate', 3, apply => apply()), null)
  t.equal(await faultOf('count', 3, apply => apply()), 'two transactions have committed after they read the same value')
  t.equal(await faultOf('count', 3, async () => {}), 'the number of rows is 0 instead of 3')
  const { tally, fault } = await callOnce('record', 1, apply => apply().then(apply))
  t.strictSame([fault, tally.runs, tally.runsMax], ['counter 0 is 2 instead of 1', 2, 2])
  t.equal(findFault({ counters: [], tickets: [] }, []), 'it has 0 of 1000 counters')
})

t.test('a failed call may have been applied only if its fate is unknown', async t => {
  for (const applies of [true, false]) {
    const { tally, fault } = await callOnce('record', 1, failing('unknown', { applies }))
    t.strictSame([fault, tally.commits, tally.failures], [null, 0, ['TIMED_OUT']])
  }
  t.equal((await callOnce('record', 1, failing('not-applied', { applies: true }))).fault, 'counter 0 is 1 instead of 0')
  await t.rejects(
    callOnce('record', 1, () => Promise.reject(new TypeError('a bug'))),
    /a bug/
  )
})

t.test('rates are compared within a round', async t => {
  const { tally: empty } = await callOnce('record', 0, oneAtATime())
  const turnOf = (system: string, callers: number, commits: number, failures: string[] = []): Turn => {
    const tally: Tally = { ...empty, elapsedMs: 2_000, commits, runs: 2 * commits, runsMax: 3, timesMs: [5], failures }
    return { system, call: 'record', callers, tallies: [tally, { ...empty, elapsedMs: 1_000 }] }
  }
  const rounds = [
    [turnOf('stretto', 1, 100), turnOf('postgres', 1, 0), turnOf('stretto', 8, 400), turnOf('postgres', 8, 100)],
    [
      turnOf('postgres', 1, 0),
      turnOf('stretto', 1, 100),
      turnOf('postgres', 8, 400),
      turnOf('stretto', 8, 800, ['TIMED_OUT'])
    ]
  ]
  const [calls, ratios] = tablesOf(figuresOf(rounds.flat()))
  t.strictSame(
    calls!.rows.map(row => row.join(' | ')),
    [
      'record | 1 | stretto | 50.0 (50.0 to 50.0) | 2.00 | 3 | 5.00 | 0',
      'record | 1 | postgres | 0.00 (0.00 to 0.00) | - | 3 | 5.00 | 0',
      'record | 8 | stretto | 300.0 (200.0 to 400.0) | 2.00 | 3 | 5.00 | 1 TIMED_OUT',
      'record | 8 | postgres | 125.0 (50.0 to 200.0) | 2.00 | 3 | 5.00 | 0'
    ]
  )
  t.strictSame(
    ratios!.rows.map(row => row.join(' | ')),
    [
      'record | 1 | stretto / postgres | -',
      'record | 8 | stretto / single caller | 6.00 (4.00 to 8.00)',
      'record | 8 | stretto / postgres | 3.00 (2.00 to 4.00)'
    ]
  )
})

t.test('wrong options get one line before anything starts', async t => {
  const refusals = {
    'contention,quiet': 'cannot run together with others',
    'contention --rate 10': 'does not support --rate',
    'contention --calls get': 'use record, order, count, long, separate',
    'contention --peer etcd': 'use postgres',
    'contention --in-flight 0': 'not a whole number of 1 or more',
    'contention --in-flight 1001': 'use at most 1000',
    'contention --duration 0s': 'use at least 100ms'
  }
  for (const [line, text] of Object.entries(refusals)) {
    const result = await runCommand(['bench', '--workloads', ...line.split(' ')])
    t.match(result, { code: 2, err: new RegExp(`^stretto bench: .*${text}.*\n$`) }, line)
  }
})
