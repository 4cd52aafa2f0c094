// The checks of accounts, and the accounts of nodes and clients after calls that end in every way.
import { t } from 'tap'
import { type AccountEntry, declareAccounts } from '../../lib/base/accounts.ts'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { AccountChecker } from '../../lib/sim/checks/accounts.ts'
import { freshSeeds } from '../helpers/seeds.ts'
import { checkMixedCalls } from '../helpers/sim/mixed-calls.ts'

function checkerOf(entriesByProcess: Readonly<Record<string, readonly AccountEntry[]>>): AccountChecker {
  const checker = new AccountChecker()
  for (const [name, entries] of Object.entries(entriesByProcess))
    for (const bytes of entries) checker.auditOf({ name })(() => ({ bytes }))
  return checker
}

const settle = (checker: AccountChecker): Promise<void> => checker.checkSettled(() => {})

t.test('a total is the sum of the parts in its own process, and is never negative', async t => {
  const [total, parts] = [{ total: 3, parts: [] }, { parts: [1, 2] }]
  t.doesNotThrow(() => checkerOf({ n1: [total, parts] }).afterEvent())
  t.throws(() => checkerOf({ n1: [total], n2: [parts] }).afterEvent(), {
    message: 'IQ1: bytes at n1: the total is 3, and its parts have 0'
  })
  t.throws(() => checkerOf({ n1: [{ total: -1 }] }).afterEvent(), /IQ1/)
})

t.test('only a lasting total, or one that other processes hold, may stay when all is idle', async t => {
  const granted: AccountEntry = { total: 3, kind: 'remote' }
  await t.rejects(settle(checkerOf({ n1: [{ total: 3, parts: [3] }] })), /IQ2/)
  await t.resolves(settle(checkerOf({ n1: [{ total: 3, kind: 'lasting' }] })))
  await t.resolves(settle(checkerOf({ c1: [granted], n1: [{ parts: [3], kind: 'remote' }] })))
  await t.rejects(settle(checkerOf({ c1: [granted], n1: [{ parts: [2], kind: 'remote' }] })), /IQ2/)
})

t.test('accounts may be settled at different moments', async t => {
  const [one, other] = [{ total: 1 }, { total: 0 }]
  const checker = checkerOf({ n1: [one], n2: [other] })
  await t.resolves(checker.checkSettled(() => ([one.total, other.total] = [other.total, one.total])))
})

t.test('nobody reads the accounts of a real process, a dead process or an object that has ended', async t => {
  const checker = new AccountChecker()
  const read = t.captureFn(() => null)
  declareAccounts(realEnv(), read)
  declareAccounts({ audit: checker.auditOf({ name: 'n1', over: true }) }, read)
  declareAccounts({ audit: checker.auditOf({ name: 'n2' }) }, read)
  checker.checkSums()
  checker.checkSums()
  t.equal(read.calls.length, 1)
})

for (const seed of freshSeeds(Number(process.env['SIM_SCALE'] ?? 1)))
  t.test(`calls that end in every way leave nothing owed, with seed ${seed}`, t => t.resolves(checkMixedCalls(seed)))
