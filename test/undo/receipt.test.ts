// Receipts stay in the history and in backups, so every later release must read these bytes.
import { t } from 'tap'
import { packReceipt, receiptKey, receiptOf } from '../../lib/undo/writes/receipt.ts'

t.test('a receipt of format 1 keeps its key and its meaning', async t => {
  const value = Buffer.from('9a01c40161c401620509010c9192c402613107c40163c0', 'hex')
  const receipt = {
    selection: { from: 'a', to: 'b', after: 5, until: 9, isOpenEnded: true },
    decidedAt: 12,
    rewinds: [['a1', 7]],
    counters: { raised: 'c', lowered: null }
  } as const
  t.equal(receiptKey, '\0lock\0stretto-undo\0receipt')
  t.strictSame(receiptOf({ revision: 13, changes: [{ key: receiptKey, value }] } as never), receipt)
  t.same(Buffer.from(packReceipt(receipt)), value)
})
