// The workload `contention` of the benchmark: its counts, its check of the totals and its figures.
import { setImmediate as nextTurn } from 'node:timers/promises'
import { t } from 'tap'
import { counterCount, type Transaction } from '../../bench/workloads/contention/application.ts'
import { findFault } from '../../bench/workloads/contention/audit.ts'
import { type CallName, caseNames } from '../../bench/workloads/contention/calls.ts'
import { figuresOfTallies } from '../../bench/workloads/contention/contention.ts'
import { startTally } from '../../bench/workloads/contention/tally.ts'
import { type Fate, StrettoError } from '../../lib/base/errors/errors.ts'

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
  const tally = await startTally({ transact }, 0, call, { inFlight: callers }, 0)()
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

t.test('the rate counts until the last instance has ended', async t => {
  const { tally: empty } = await callOnce('record', 0, oneAtATime())
  const tallies = [
    { ...empty, elapsedMs: 2_000, commits: 300, runs: 700, runsMax: 3, timesMs: [5], failures: ['TIMED_OUT'] },
    { ...empty, elapsedMs: 1_000, commits: 100, runs: 100, runsMax: 1 }
  ]
  t.strictSame(figuresOfTallies(tallies), {
    commits: 400,
    commitsPerSecond: 200,
    runs: 800,
    runsMax: 3,
    p99Ms: 5,
    failed: 1
  })
})
