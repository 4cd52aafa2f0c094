// `ETag`, `If-Match` and `If-None-Match` at the keys of a real node.
import { t } from 'tap'
import { connect } from '../../lib/client/client.ts'
import { conflictingRevision, writeAtRevisions } from '../../lib/server/http/conditional-write.ts'
import type { RevisionSet } from '../../lib/server/http/preconditions.ts'
import { previousValuesBytesMax } from '../../lib/state/kv/commands/execute.ts'
import { startEtcdNode } from '../etcd/etcd-node.ts'

const { store } = await startEtcdNode(t)
const { db } = store

async function send(method: string, path: string, headers: Record<string, string> = {}, value = 'new') {
  const url = `http://${store.address}/v1/kv/${path}`
  const response = await fetch(url, { method, headers, ...(method === 'PUT' && { body: value }) })
  return { status: response.status, headers: response.headers, body: JSON.parse((await response.text()) || 'null') }
}

/** R stands for the revision of the key. The last columns say whether the headers hold with and without the key. */
const cases: [ifMatch: string | null, ifNoneMatch: string | null, existing: boolean, absent: boolean][] = [
  [null, null, true, true],
  ['*', null, true, false],
  ['"R"', null, true, false],
  ['"a,b", "99999" ,, "R"', null, true, false],
  ['"99999"', null, false, false],
  ['"0"', null, false, false],
  ['"0R", "R.0", "99999999999999999999"', null, false, false],
  ['W/"R"', null, true, false],
  ['"99999", W/"R"', null, true, false],
  ['W/"99999", W/"0", W/"0R"', null, false, false],
  ['"R-gzip"', null, true, false],
  ['W/"R-zstd-br"', null, true, false],
  ['"99999-gzip", "0-gzip", "R-", "R-1", "gzip-R"', null, false, false],
  [null, '"R-br"', false, true],
  ['', null, false, false],
  [null, '*', false, true],
  [null, '"0"', true, true],
  [null, '"99999"', true, true],
  [null, '"99999", W/"R"', false, true],
  ['*', '*', false, false],
  ['*', '"R"', false, false],
  ['*', '"99999"', true, false],
  ['"R"', '"R"', false, false]
]

t.test('a write is applied exactly if its headers hold', async t => {
  for (const [ifMatch, ifNoneMatch, existing, absent] of cases)
    for (const method of ['PUT', 'DELETE'])
      for (const before of ['old', undefined]) {
        const { revision } = await (before === undefined ? db.delete('k') : db.put('k', before))
        const { status } = await send(method, 'k', {
          ...(ifMatch !== null && { 'if-match': ifMatch.replaceAll('R', String(revision)) }),
          ...(ifNoneMatch !== null && { 'if-none-match': ifNoneMatch.replaceAll('R', String(revision)) })
        })
        const applied = method === 'PUT' ? [200, 'new'] : [before === undefined ? 404 : 200, undefined]
        const expected = (before === undefined ? absent : existing) ? applied : [412, before]
        t.strictSame(
          [status, (await db.get('k'))?.value],
          expected,
          `${method} of ${before}: ${ifMatch}; ${ifNoneMatch}`
        )
      }
})

t.test('of concurrent writers, one wins a tag or an absent key, and all may replace an existing one', async t => {
  const winners = async (headers: Record<string, string>) => {
    const answers = await Promise.all(Array.from({ length: 8 }, () => send('PUT', 'race', headers)))
    return answers.filter(({ status }) => status === 200).map(answer => answer.headers.get('etag')!)
  }
  const tags = await winners({ 'if-none-match': '*' })
  t.strictSame(tags, [(await send('GET', 'race')).headers.get('etag')])
  t.equal((await winners({ 'if-match': tags[0]! })).length, 1)
  t.equal(new Set(await winners({ 'if-match': '*' })).size, 8)
  t.equal((await send('PUT', 'race', { 'if-match': '*' }, 'v'.repeat(1_048_576))).status, 200)
  t.match((await send('DELETE', 'race', { 'if-match': '*' })).body, { deleted: 1 })
})

t.test('a refusal names the header and has the current entry, and if-revision keeps its status', async t => {
  const { revision } = await db.put('k', 'old')
  t.match((await send('PUT', 'k', { 'if-none-match': `"${revision}"` })).body, {
    error: `If-None-Match does not hold: the key has the ETag "${revision}"`,
    code: 'CONDITION_FAILED',
    fate: 'not-applied',
    current: { value: 'old' }
  })
  const { body } = await send('PUT', 'absent', { 'if-match': '*' })
  t.strictSame([body.error, body.current], ['If-Match does not hold: the key does not exist', null])
  for (const text of [String(revision), `"${revision}" x`, '*, "1"'])
    t.match(await send('PUT', 'k', { 'if-match': text }), { status: 400, body: { error: /with its quotes/ } })
  t.equal((await send('PUT', 'k?if-revision=99999', { 'if-match': '*' })).status, 409)
  t.equal((await send('PUT', `k?if-revision=${revision}`, { 'if-none-match': '*' })).status, 412)
  t.equal((await send('PUT', `k?if-revision=${revision}`, { 'if-match': '*' })).status, 200)
})

t.test('a refusal that has no room for the entry does not count as an absent key', async t => {
  const { revision } = await db.put('large', 'v'.repeat(previousValuesBytesMax / 4))
  await using bytes = connect([store.address], { valueEncoding: 'bytes' })
  const write = (allowed: RevisionSet) =>
    writeAtRevisions(bytes, 'large', null, allowed).then(() => 'applied', conflictingRevision)
  // The calls of one tick share a record, whose refusals have room for four such values.
  const fill = () => Array.from({ length: 4 }, () => bytes.delete('large', { ifRevision: 0 }).catch(() => {}))
  for (const [revisions, expected] of [
    [[99_999], revision],
    [[99_999, revision], 'applied']
  ] as const)
    t.equal((await Promise.all([...fill(), write({ kind: 'only', revisions })])).at(-1), expected)
})

t.test('a read follows its headers, and is never stored', async t => {
  const tag = `"${(await db.put('k', 'old')).revision}"`
  const { status, headers } = await send('GET', 'k', { 'if-none-match': tag })
  t.strictSame([status, headers.get('etag'), headers.get('cache-control')], [304, tag, 'no-store'])
  t.equal((await send('GET', 'k', { 'if-match': tag, 'if-none-match': '"99999"' })).status, 200)
  t.equal((await send('GET', 'k', { 'if-match': `W/${tag}` })).status, 200)
  t.equal((await send('HEAD', 'k', { 'if-match': '"99999"', 'if-none-match': tag })).status, 412)
  t.equal((await send('GET', 'absent', { 'if-match': '*' })).status, 404)
})

t.test('a value keeps its byte order mark, and the JSON of etcd may begin with one', async t => {
  await send('PUT', 'k', {}, '\ufeff{}')
  const response = await fetch(`http://${store.address}/v3/kv/range`, { method: 'POST', body: '\ufeff{"key":"aw=="}' })
  t.match(await response.json(), { kvs: [{ value: Buffer.from('\ufeff{}').toString('base64') }] })
})
