// Pages of a range, and their cursors.
import t from 'tap'
import type { PageOptions } from '../../../lib/client/client.ts'
import { SimClients } from '../../helpers/sim/sim-clients.ts'

const sim = await new SimClients(8).awaitBootstrap()
const { db } = sim.client()
const items = db.sub<number>('items/', 'json')
const keys = ['a', 'b/1', 'b/1\0', 'b/é?>', Uint8Array.of(98, 47, 0xfe), Uint8Array.of(98, 47, 0xff), 'c']
await sim.end(Promise.all([...keys.map((key, at) => items.put(key, at)), items.namespace('b/').lock('l')]))

async function pagesOf(options: PageOptions): Promise<number[][]> {
  const pages: number[][] = []
  let { cursor } = options
  do {
    const page = await sim.end(items.page({ ...options, keysOnly: false, cursor }))
    pages.push(page.entries.map(({ value }) => value))
    cursor = page.cursor
  } while (cursor !== null)
  return pages
}

void t.test('pages contain each entry once, and the last one has no cursor', async t => {
  t.same(await pagesOf({ prefix: 'b/', limit: 2 }), [[1, 2], [3, 4], [5]])
  t.same(await pagesOf({ prefix: 'b/', limit: 1, reverse: true }), [[5], [4], [3], [2], [1]])
  t.same(await pagesOf({ limit: 7 }), [[0, 1, 2, 3, 4, 5, 6]])
  t.same(await pagesOf({ prefix: 'none', limit: 1 }), [[]])
})

void t.test('a cursor cannot leave the bounds of the call', async t => {
  const [low, high] = ['0', 'z'].map(key => Buffer.from(key).toString('base64url'))
  t.same(await pagesOf({ prefix: 'b/1', limit: 9, cursor: low }), [[1, 2]])
  t.same(await pagesOf({ prefix: 'b/1', limit: 9, cursor: high, reverse: true }), [[2, 1]])
  t.same(await pagesOf({ prefix: 'b/1', limit: 9, cursor: high }), [[]])
  t.same(await pagesOf({ prefix: 'b/1', limit: 9, cursor: low, reverse: true }), [[]])
  for (const options of [
    { limit: 1, cursor: 'a' },
    { limit: 1, cursor: '%%' },
    { limit: 1, cursor: 5 },
    { limit: 0 },
    {}
  ]) {
    t.match(await sim.rejection(items.page(options as never)), { code: 'BAD_REQUEST' })
  }
})
