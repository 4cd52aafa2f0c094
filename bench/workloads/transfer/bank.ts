// The bank of the workload `transfer`: its tables, its transfers, and what each system implements.

export const balanceTables = ['accounts', 'tellers', 'branches'] as const
export type BalanceTable = (typeof balanceTables)[number]
export type BankTable = BalanceTable | 'history'

export type Transfer = Readonly<Record<'id' | 'account' | 'teller' | 'branch' | 'amount', number>>

/** A balance, or a row of the history, which has further fields. */
export interface BankRow {
  readonly amount: number
}

/** The rows whose ids are at least `from` and less than `to`. */
export interface BankPage {
  readonly table: BankTable
  readonly from: number
  readonly to: number
}

export interface Bank {
  /** Stores balances of 0. */
  create(page: BankPage): Promise<unknown>
  /** Atomically adds the amount to three balances and inserts a row of history. Returns the account's new balance. */
  transfer(transfer: Transfer): Promise<number>
  /** Only inserts the row of history. */
  put?(transfer: Transfer): Promise<unknown>
  /** Returns the amounts in the order of their ids. */
  amounts(page: BankPage): Promise<number[]>
  /** Only a system whose connections run one call at a time has this. */
  setConnections?(count: number): Promise<void>
}

export type BankCall = 'transfer' | 'put'

/** It is above all ids, and fits PostgreSQL's `int`. */
export const bankIdEnd = 999_999_999
const accountCount = 10_000
const tellersPerBranch = 10
const amountMax = 5_000
const pageRows = 1_000

export function balanceCounts(branches: number): Record<BalanceTable, number> {
  return { accounts: accountCount, tellers: tellersPerBranch * branches, branches }
}

export function bankPages(table: BankTable, rows: number): BankPage[] {
  const pages: BankPage[] = []
  for (let from = 0; from < rows; from += pageRows) pages.push({ table, from, to: Math.min(rows, from + pageRows) })
  return pages
}

/** A transfer follows from its id, so all systems get the same ones. No amount is 0, which would hide its loss. */
export function numberedTransfer(id: number, branches: number): Transfer {
  const teller = scramble(3 * id) % (tellersPerBranch * branches)
  return {
    id,
    account: scramble(3 * id + 1) % accountCount,
    teller,
    branch: Math.floor(teller / tellersPerBranch),
    amount: (scramble(3 * id + 2) % (2 * amountMax)) - amountMax || amountMax
  }
}

/** A multiplicative hash. Its shifts let the high bits affect the low ones, which a remainder depends on. */
function scramble(number: number): number {
  const mix = (bits: number): number => Math.imul(bits ^ (bits >>> 15), 0x9e3779b1)
  return mix(mix(mix(number))) >>> 2
}

export function historyRow({ account, teller, branch, amount }: Transfer, time: number) {
  return { account, teller, branch, amount, time }
}

/** For the systems with a single space of keys. The keys of a table sort as their ids do. */
export function bankKey(table: BankTable, id: number): string {
  return table[0] + String(id).padStart(9, '0')
}
