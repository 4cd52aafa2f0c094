// The check after each case of the workload `transfer`: the bank must hold exactly its acknowledged calls.
import { WrongAnswer } from '../../runner/callers.ts'
import {
  type Bank,
  type BankCall,
  type BankTable,
  balanceCounts,
  bankIdEnd,
  bankPages,
  numberedTransfer
} from './bank.ts'

/**
 * Compares row by row. That implies that the sums of the four tables agree after transfers, and also finds an amount
 * that has reached the wrong row. @throws WrongAnswer
 */
export async function auditBank(
  bank: Pick<Bank, 'amounts'>,
  call: BankCall,
  branches: number,
  calls: number
): Promise<void> {
  for (const [table, expected] of Object.entries(expectedAmounts(call, branches, calls)) as [BankTable, number[]][]) {
    const stored: number[] = []
    const beyond = { table, from: expected.length, to: bankIdEnd }
    for (const page of [...bankPages(table, expected.length), beyond]) stored.push(...(await bank.amounts(page)))
    if (stored.length !== expected.length)
      throw new WrongAnswer(`the table ${table} has ${stored.length} rows instead of ${expected.length}`)
    const id = stored.findIndex((amount, at) => amount !== expected[at])
    if (id >= 0) throw new WrongAnswer(`row ${id} of ${table} has the amount ${stored[id]} instead of ${expected[id]}`)
  }
}

function expectedAmounts(call: BankCall, branchCount: number, calls: number): Record<BankTable, number[]> {
  const counts = balanceCounts(branchCount)
  const zeros = (length: number): number[] => Array.from({ length }, () => 0)
  const [accounts, tellers, branches] = [zeros(counts.accounts), zeros(counts.tellers), zeros(counts.branches)]
  const history: number[] = []
  for (let id = 0; id < calls; id++) {
    const { account, teller, branch, amount } = numberedTransfer(id, branchCount)
    history.push(amount)
    if (call === 'put') continue
    accounts[account]! += amount
    tellers[teller]! += amount
    branches[branch]! += amount
  }
  return { accounts, tellers, branches, history }
}
