// The keys of indexes and the cache of entries.
import { t } from 'tap'
import { RowCache } from '../../../../lib/state/kv/table/row-cache.ts'
import { declaration, definitionOf, indexQuery } from '../../../helpers/machine/index-requests.ts'
import { IndexHarness, putJson } from './index-harness.ts'

const byEmail = definitionOf('t/', ['email'], { unique: true })

t.test('the keys of an index take no room from the records', async t => {
  const harness = await IndexHarness.create(t)
  const puts = t.capture(RowCache.prototype, 'put', RowCache.prototype.put)
  await harness.run(putJson('t/old', { email: 'a' }), declaration(byEmail, 't/'), putJson('t/new', { email: 'b' }))
  await harness.state.flush(harness.records.last)
  const cachedKeys = puts().map(({ args: [version] }) => version.key)
  t.same(cachedKeys.toSorted(), ['t/new', 't/old'])
})

t.test('an index does not read what a client has stored under one of its keys before', async t => {
  const other = await IndexHarness.create(t)
  const lookups = t.capture(RowCache.prototype, 'get', RowCache.prototype.get)
  await other.run(declaration(byEmail, 't/'), putJson('t/1', { email: 'a' }))
  const term = lookups().find(({ args: [key] }) => key.startsWith('\xff'))!.args[0]
  const key = Buffer.from(term, 'latin1')

  const harness = await IndexHarness.create(t)
  await harness.run(putJson('', 1, { key }), { op: 'delete', key, ifRevision: null, previous: false })
  await harness.state.flush(harness.records.last)
  t.same(await harness.run(declaration(byEmail, 't/'), putJson('t/1', { email: 'a' })), ['ok', 'ok'])
  await harness.state.flush(harness.records.last)
  t.same(await harness.run(putJson('t/2', { email: 'a' })), ['BAD_REQUEST'])
  t.same(await harness.keys(indexQuery(byEmail, 't/')), ['t/1'])
})
