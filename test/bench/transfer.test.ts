// The workload `transfer` of the benchmark: its data, its audit, and its choice of connections.
import { setImmediate as nextTurn } from 'node:timers/promises'
import { t } from 'tap'
import { auditBank } from '../../bench/workloads/transfer/audit.ts'
import {
  type Bank,
  type BankTable,
  balanceCounts,
  balanceTables,
  numberedTransfer,
  type Transfer
} from '../../bench/workloads/transfer/bank.ts'
import { BankCallers, fastestConnections } from '../../bench/workloads/transfer/callers.ts'

function memoryBank() {
  const rows: Record<BankTable, number[]> = { accounts: [], tellers: [], branches: [], history: [] }
  const bank: Bank = {
    async create({ table, from, to }) {
      for (let id = from; id < to; id++) rows[table][id] = 0
    },
    async transfer({ id, account, teller, branch, amount }) {
      await nextTurn()
      rows.history[id] = amount
      rows.branches[branch]! += amount
      rows.tellers[teller]! += amount
      rows.accounts[account]! += amount
      return rows.accounts[account]!
    },
    amounts: async ({ table, from, to }) => rows[table].slice(from, to)
  }
  return { rows, bank, callers: new BankCallers(bank, { call: 'transfer', branches: 100 }, []) }
}

const firstTransfers = (length: number): Transfer[] => Array.from({ length }, (_, id) => numberedTransfer(id, 100))

t.test('the transfers reach all rows, and each changes its balances', async t => {
  const transfers = firstTransfers(150_000)
  const distinct = (field: keyof Transfer): number => new Set(transfers.map(each => each[field])).size
  t.strictSame(
    { accounts: distinct('account'), tellers: distinct('teller'), branches: distinct('branch') },
    balanceCounts(100)
  )
  t.ok(transfers.every(({ amount }) => amount !== 0))
})

t.test('the audit finds lost, surplus and misdirected amounts', async t => {
  const { rows, bank, callers } = memoryBank()
  await callers.createBalances()
  await Promise.all(firstTransfers(1_500).map(each => bank.transfer(each)))
  const audit = (calls = 1_500) => auditBank(bank, 'transfer', 100, calls)
  await t.resolves(audit())
  await t.rejects(audit(1_501), /of accounts has the amount/)
  for (const table of [...balanceTables, 'history'] as const) {
    const right = rows[table]
    rows[table] = right.with(7, right[7]! + 1).with(8, right[8]! - 1)
    await t.rejects(audit(), { message: `row 7 of ${table} has the amount ${right[7]! + 1} instead of ${right[7]}` })
    for (const wrong of [right.slice(0, -1), [...right, 0]]) {
      rows[table] = wrong
      await t.rejects(audit(), { message: `the table ${table} has ${wrong.length} rows instead of ${right.length}` })
    }
    rows[table] = right
  }
})

t.test('the audit counts the calls of all turns, and a single failed call ends the run', async t => {
  const { bank, callers } = memoryBank()
  await callers.createBalances()
  await callers.warmUp(1, 1)
  await callers.measure(3, 1)
  await t.resolves(callers.audit())
  const working = bank.transfer.bind(bank)
  bank.transfer = () => {
    bank.transfer = working
    return Promise.reject(new Error('no leader'))
  }
  await t.rejects(callers.measure(3, 1), /no leader/)
})

t.test('the fastest number of connections is chosen, even while the machine speeds up', async t => {
  let trials = 0
  t.equal(await fastestConnections(256, async count => (count === 4 ? 110 : 100) + 20 * trials++), 4)
  t.equal(await fastestConnections(256, async count => count), 64)
  t.equal(await fastestConnections(3, async count => count), 3)
})
