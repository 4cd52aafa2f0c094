// The workload `quiet` of the benchmark: its figures and its final check.
import { t } from 'tap'
import { activityBetween } from '../../bench/runner/host.ts'
import { ratioOf, spreadOf } from '../../bench/runner/spread.ts'
import { newLots } from '../../bench/workloads/quiet/application.ts'
import { findFault } from '../../bench/workloads/quiet/audit.ts'
import { figuresOfTurn } from '../../bench/workloads/quiet/quiet.ts'

t.test('the cost of a call leaves out the baseline', async t => {
  const baseline = { elapsedMs: 2_000, cpuMs: 20, wakeUps: 200, besideLeaderMs: [], elsewhereMs: [] }
  const turn = { elapsedMs: 4_000, cpuMs: 48, wakeUps: 410, besideLeaderMs: [5], elsewhereMs: [7] }
  t.strictSame(figuresOfTurn(turn, [baseline]), {
    count: 2,
    p50Ms: 6,
    p99Ms: 6.98,
    besideLeaderMs: 5,
    elsewhereMs: 7,
    cpuMs: 4,
    wakeUps: 5
  })
  t.equal(ratioOf(spreadOf([-0.5]), spreadOf([1])), null, 'a cost below the baseline has no ratio')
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
