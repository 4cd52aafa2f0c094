// The entry that the console shows, as its watch reports it.
import { t } from 'tap'
import { followedEntry } from '../../../lib/console/keys/followed-entry.ts'
import { page, put, WatchClient } from '../../helpers/client/watch-client.ts'

t.test('a key that was deleted while history was compacted is shown as absent', async t => {
  const client = new WatchClient()
  const entries = followedEntry(client.watch({ key: 'k', initial: true }))
  client.receive(page(1, 5, { k: 'first' }))
  t.match(await entries.next(), { value: { value: 'first' } })
  t.match(await entries.next(), { value: { value: 'first' } }, 'and all entries have arrived')
  client.receive(put(1, 6, 'k', 'second'))
  t.match(await entries.next(), { value: { value: 'second' } })
  client.receive(page(1, 9, {}, { anew: true }))
  t.strictSame(await entries.next(), { done: false, value: null })
  client.receive(put(1, 10, 'k', 'third'))
  t.match(await entries.next(), { value: { value: 'third' } })
  await entries.return()
})

t.test('a key that does not exist is shown as absent once that is known', async t => {
  const client = new WatchClient()
  const entries = followedEntry(client.watch({ key: 'k', initial: true }))
  client.receive(page(1, 5, {}))
  t.strictSame(await entries.next(), { done: false, value: null })
  await entries.return()
})
