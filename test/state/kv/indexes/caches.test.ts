// What indexes do to the caches of entries and of blocks.
import { t } from 'tap'
import { RowCache } from '../../../../lib/state/kv/table/row-cache.ts'
import { BlockCache } from '../../../../lib/storage/lsm/block-cache.ts'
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

t.test('a build evicts no blocks from the cache, but a query keeps those that it reads', async t => {
  const harness = await IndexHarness.create(t)
  await harness.run(...Array.from({ length: 1_000 }, (_, id) => putJson(`t/${id}`, { email: id })))
  await harness.run(declaration(byEmail, 't/'))
  await harness.restart()
  const allocations = t.capture(BlockCache.prototype, 'allocate', BlockCache.prototype.allocate)
  t.ok((await harness.settle()) > 1, 'the build has read the records from disk')
  t.equal(allocations().length, 0)
  await harness.state.flush(harness.records.last)
  t.equal((await harness.keys(indexQuery(byEmail, 't/')))[0], 't/0')
  t.not(allocations().length, 0)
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
