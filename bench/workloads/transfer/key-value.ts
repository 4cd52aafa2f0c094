// The bank of the workload `transfer` in the key-value store, where the client runs a transfer with `transact`.
import type { Client } from '../../../lib/client/client.ts'
import { type Bank, type BankRow, bankKey, historyRow } from './bank.ts'

export function keyValueBank(db: Client<BankRow>): Bank {
  return {
    create: ({ table, from, to }) =>
      db.transact(tx => {
        for (let id = from; id < to; id++) tx.put(bankKey(table, id), { amount: 0 })
      }),
    transfer: transfer =>
      db.transact(async tx => {
        const { id, account, teller, branch, amount } = transfer
        const keys = [bankKey('accounts', account), bankKey('tellers', teller), bankKey('branches', branch)]
        const balances = (await tx.getMany(keys)).map(entry => entry!.value.amount + amount)
        for (const [at, key] of keys.entries()) tx.put(key, { amount: balances[at]! })
        tx.put(bankKey('history', id), historyRow(transfer, Date.now()))
        return balances[0]!
      }),
    put: transfer => db.put(bankKey('history', transfer.id), historyRow(transfer, Date.now())),
    async amounts({ table, from, to }) {
      const entries = await db.range({ from: bankKey(table, from), to: bankKey(table, to) }).toArray()
      return entries.map(({ value }) => value.amount)
    }
  }
}
