// Undo: restores deleted entries from the history of the store.
import { cmp, connect, type Entry, op } from 'stretto'

const endpoints = (process.env['STRETTO_ENDPOINTS'] ?? '127.0.0.1:7001').split(',')
await using db = connect(endpoints)
const menu = db.namespace('menu/')

await Promise.all([menu.put('soup', '4'), menu.put('bread', '1'), menu.put('cake', '5')])
await menu.put('cake', '6')

// A range is deleted by mistake, and other writes follow.
const mistake = await menu.deleteRange({ from: 'b', to: 'd' })
await menu.put('bread', '2')
console.log('deleted:', mistake.deleted, 'left:', await menu.count())

// Read the range at the last revision before the mistake.
const before: Entry<string>[] = []
for await (const entry of menu.range({ atRevision: mistake.revision - 1 })) before.push(entry)
console.log('before:', before.map(({ key, value }) => `${key} ${value}`).join(', '))

// Restore each key, unless it has been written again since.
for (const { key, value } of before) {
  const { succeeded } = await menu.txn().if(cmp(key).absent()).then(op.put(key, value)).commit()
  if (succeeded) console.log('back:', key)
}
const now = await menu.getMany(['soup', 'bread', 'cake'])
console.log('now:', now.map(entry => entry?.value).join(' '))
await menu.deleteRange({ prefix: '' })
