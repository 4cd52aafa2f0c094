// The bank of the workload `transfer` as a machine of `defineMachine`.
import type { MachineChannel, Rows } from '../../../lib/machine/machine.ts'
import { loadBuiltEntry } from '../../systems/packages.ts'
import { type Bank, type BankPage, type BankRow, historyRow, type Transfer } from './bank.ts'

export function defineBank(root: string, keepsHistory = false) {
  const { defineMachine, table } = loadBuiltEntry(root, './machine')
  const rows = table<BankRow, number>
  return defineMachine({
    ...(keepsHistory && { history: '7d' }),
    state: { accounts: rows(), tellers: rows(), branches: rows(), history: rows() },
    commands: {
      create({ state }, { table, from, to }: BankPage) {
        for (let id = from; id < to; id++) state[table].set(id, { amount: 0 })
      },
      transfer({ state, now }, transfer: Transfer) {
        state.history.set(transfer.id, historyRow(transfer, now.getTime()))
        add(state.branches, transfer.branch, transfer.amount)
        add(state.tellers, transfer.teller, transfer.amount)
        return add(state.accounts, transfer.account, transfer.amount)
      },
      put: ({ state, now }, transfer: Transfer) => state.history.set(transfer.id, historyRow(transfer, now.getTime()))
    },
    queries: {
      amounts: ({ state }, { table, from, to }: BankPage) =>
        state[table].list({ from, to }).map(({ value }) => value.amount)
    }
  })
}

function add(balances: Rows<BankRow, number>, id: number, change: number): number {
  const amount = balances.get(id)!.amount + change
  balances.set(id, { amount })
  return amount
}

export function definedBank(root: string, channel: MachineChannel): Bank {
  const { call, query } = loadBuiltEntry(root, './machine').machineClient<ReturnType<typeof defineBank>>(channel)
  return { create: call.create, transfer: call.transfer, put: call.put, amounts: query.amounts }
}
