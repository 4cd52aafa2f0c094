// The workload `quiet` of the benchmark: its figures, its final check, and the options that it refuses.
import { t } from 'tap'
import { activityBetween } from '../../bench/host.ts'
import { newLots } from '../../bench/quiet/applications/application.ts'
import { findFault } from '../../bench/quiet/audit.ts'
import { figuresOf } from '../../bench/quiet/figures.ts'
import type { Turn } from '../../bench/quiet/system.ts'
import { tablesOf } from '../../bench/quiet/tables.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'

/** A round with two gets. A second costs 10 ms and 100 wake-ups with the timers, and half of that without them. */
function roundOf(system: string, timeMs: number, cpuMs: number): Turn[] {
  const empty = { system, elapsedMs: 2_000, besideLeaderMs: [], elsewhereMs: [] }
  return [
    { ...empty, call: 'none', cpuMs: 20, wakeUps: 200 },
    { ...empty, call: 'idle', cpuMs: 10, wakeUps: 100 },
    {
      system,
      call: 'get',
      elapsedMs: 4_000,
      cpuMs,
      wakeUps: 410,
      besideLeaderMs: [timeMs - 1],
      elsewhereMs: [timeMs + 1]
    }
  ]
}

t.test('ratios compare the turns of one round, and the cost of a call leaves out the baseline', async t => {
  const figures = figuresOf([
    ...roundOf('stretto', 6, 48),
    ...roundOf('postgres', 2, 42),
    ...roundOf('postgres', 4, 44),
    ...roundOf('stretto', 4, 52)
  ])
  const [calls, idle, ratios] = tablesOf(figures).map(({ rows }) => rows.map(row => row.join(' | ')))
  t.equal(
    calls![0],
    'get | stretto | 5.00 (4.00 to 6.00) | 6.94 | 4.00 | 6.00 | 5.00 (4.00 to 6.00) | 5.00 (5.00 to 5.00)'
  )
  t.equal(idle![0], 'stretto | 5.00 (5.00 to 5.00) | 50.0 (50.0 to 50.0) | 10.0 (10.0 to 10.0)')
  t.same(ratios, ['get | stretto / postgres | 2.00 (1.00 to 3.00) | 3.50 (3.00 to 4.00) | 1.00 (1.00 to 1.00)'])
  const noisy = figuresOf([...roundOf('stretto', 2, 39), ...roundOf('control', 2, 42)])
  t.equal(noisy.ratios[0]!.cpu, null, 'a cost below the baseline has no ratio')
})

t.test('a thread that ends does not lower the cost, and a new one counts in full', async t => {
  const before = new Map([
    [1, { cpuUs: 10, wakeUps: 1 }],
    [2, { cpuUs: 500, wakeUps: 50 }]
  ])
  const after = new Map([
    [1, { cpuUs: 30, wakeUps: 3 }],
    [3, { cpuUs: 5, wakeUps: 1 }]
  ])
  t.same(activityBetween(before, after), { cpuUs: 25, wakeUps: 3 })
})

t.test('the final check finds lost and repeated transactions, and a wrong index', async t => {
  const lots = newLots().map((lot, at) => ({ ...lot, price: 5_000 - at, bids: at === 0 ? 2 : 0 }))
  const bids = ['lot-00000', 'lot-00000']
  t.equal(findFault(lots, bids), null)
  t.equal(findFault(lots, [...bids, 'lot-00001']), 'lot-00001 has 0 bids instead of 1')
  t.equal(findFault(lots, ['lot-00000', 'lot-00001']), 'lot-00000 has 2 bids instead of 1')
  t.equal(findFault([lots[0]!, ...lots], bids), 'the index has 2001 entries for 2000 of 2000 lots')
  t.equal(findFault(lots.with(1, lots[0]!), bids), 'the index has 2000 entries for 1999 of 2000 lots')
  t.equal(findFault(lots.toReversed(), bids), 'the index is out of order at lot-01998')
})

t.test('wrong options get one line before anything starts', async t => {
  const refusals = {
    'quiet,put': 'cannot run together with others',
    'put --rounds 3': '--rounds needs --workloads quiet or contention or at-size',
    'quiet --keys 5000': 'does not support --keys',
    'quiet --calls scan': 'use get, put, transact, page',
    'quiet --peer nats': 'use postgres, postgres-prepared, etcd',
    'quiet --rounds 0': 'not a whole number of 1 or more',
    'quiet --rate 1 --duration 2s': 'too short for a call of each instance',
    'quiet --control missing': 'does not exist',
    'quiet --control docs': 'has no build of stretto',
    quiet: 'needs a build of the current sources'
  }
  for (const [line, text] of Object.entries(refusals)) {
    const result = await runCommand(['bench', '--workloads', ...line.split(' ')])
    t.match(result, { code: 2, err: new RegExp(`^stretto bench: .*${text}.*\n$`) }, line)
  }
})
