// A double-entry ledger as a defined machine.
import { defineMachine, refusal, table } from '../../../lib/machine/machine.ts'

type Transfer = { id: string; from: string; to: string; amount: bigint }

export const ledger = defineMachine({
  state: {
    accounts: table<{ balance: bigint; entries: number; overdraft: boolean }>(),
    transfers: table<Omit<Transfer, 'id'>>(),
    entries: table<{ id: string; amount: bigint; balance: bigint; date: Date }, [account: string, number: number]>()
  },
  refusals: { EXISTS: refusal(), INVALID: refusal(), NO_ACCOUNT: refusal<string>(), TOO_LITTLE: refusal<bigint>() },
  commands: {
    open({ state: { accounts }, refuse }, { name, overdraft }: { name: string; overdraft: boolean }) {
      if (accounts.get(name)) throw refuse('EXISTS')
      accounts.set(name, { balance: 0n, entries: 0, overdraft })
    },
    transfer({ state: { accounts, transfers, entries }, now, refuse }, { id, from, to, amount }: Transfer) {
      if (amount <= 0n || from === to) throw refuse('INVALID')
      if (transfers.get(id)) return 'known'
      transfers.set(id, { from, to, amount })
      for (const name of [from, to]) {
        const account = accounts.get(name) ?? refuse('NO_ACCOUNT', name)
        const change = name === from ? -amount : amount
        account.balance += change
        if (account.balance < 0n && !account.overdraft) throw refuse('TOO_LITTLE', -account.balance)
        entries.set([name, account.entries++], { id, amount: change, balance: account.balance, date: now })
        accounts.set(name, account)
      }
      return 'booked'
    }
  },
  queries: {
    account: ({ state }, name: string) => state.accounts.get(name),
    accounts: ({ state }) => state.accounts.list(),
    statement: ({ state }, { name, before = Infinity }: { name: string; before?: number }) =>
      state.entries.list({ prefix: [name], to: [name, before], reverse: true, limit: 100 })
  }
})
