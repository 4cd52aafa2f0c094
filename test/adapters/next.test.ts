// The decisions of the cache handler for Next.js, over a real store. Next.js is too large to install for every run, so
// a map stands in for its caches here. `.ci/jobs/next.mjs` runs the handler in Next.js.
import { type Test, t } from 'tap'
import { NextCaches, type TagTimes } from '../../lib/adapters/next/caches.ts'
import { defineCacheHandler } from '../../lib/adapters/next/handler.ts'
import type { CachedResponse, ComponentCache, ResponseEntry } from '../../lib/adapters/next/interfaces.ts'
import type { Client } from '../../lib/client/client.ts'
import { collectWarnings } from '../helpers/adapters/warnings.ts'
import { startClients } from '../helpers/client/single-node-store.ts'
import { until } from '../helpers/time/awaited.ts'

const dayMs = 86_400_000
const asPage = { kind: 'APP_PAGE' }
const asData = { kind: 'FETCH' }
const page = (...tags: string[]): CachedResponse => ({
  headers: { 'x-next-cache-tags': ['_N_T_/layout', ...tags].join() }
})
const built = (daysAgo: number, ...tags: string[]): ResponseEntry => ({
  lastModified: Date.now() - daysAgo * dayMs - 60_000,
  value: page(...tags)
})

function startInstance(open: () => Client | Promise<Client>, content: Record<string, ResponseEntry> = {}) {
  const entries = new Map(Object.entries(content))
  const tagTimes = new Map<string, TagTimes>()
  class Responses {
    get = async (key: string) => entries.get(key) ?? null
    set = async (key: string, value: CachedResponse | null) =>
      void entries.set(key, { lastModified: Date.now(), value })
    async revalidateTag(
      tag: string | readonly string[],
      { expire = 0 }: { readonly expire?: number | undefined } = {}
    ) {
      tagTimes.set(String(tag), { stale: Date.now(), expired: Date.now() + expire * 1_000 })
    }
    resetRequestCache(): void {}
  }
  const components = { get: async () => ({}) } as unknown as ComponentCache
  const Handler = defineCacheHandler(open, 'next/', async () => new NextCaches(Responses, components, tagTimes))
  const isExpired = async (key: string) => (await new Handler({}).get(key, asPage))!.lastModified === -1
  return { Handler, entries, tagTimes, isExpired }
}

/** The context of the request that `res.revalidate` makes. */
function onDemand(t: Test, headers: object = {}): object {
  const manifest = JSON.stringify({ preview: { previewModeId: 'secret' } })
  const serverDistDir = `${t.testdir({ 'prerender-manifest.json': manifest })}/server`
  return { serverDistDir, _requestHeaders: { 'x-prerender-revalidate': 'secret', ...headers } }
}

const clients = await startClients(t, 2)
const open = (): Client => clients[0]!
t.beforeEach(() => clients[0]!.deleteRange({ prefix: 'next/' }))

t.test('the first request gets built pages of any age, and an old page with tags is refreshed', async t => {
  const content = { '/new': built(0, 'new'), '/plain': built(31), '/old': built(31, 'old'), data: built(31) }
  const { Handler, tagTimes } = startInstance(open, content)
  for (const key of ['/new', '/plain', '/old'] as const) t.equal(await new Handler({}).get(key, asPage), content[key])
  t.same([...tagTimes], [['old', { stale: content['/old'].lastModified + 1 }]])
  t.equal(await new Handler({}).get('data', asData), null)
})

t.test('a tag reaches the running instances, with one write for both interfaces of Next.js', async t => {
  const [one, other] = [startInstance(open), startInstance(() => clients[1]!)]
  await other.Handler.get('key', [])
  await Promise.all([
    one.Handler.updateTags(['a', '_N_T_/a'], { expire: 60 }),
    new one.Handler({}).revalidateTag('a', { expire: 60 })
  ])
  await until('the stored tags', async () => (await open().count({ prefix: 'next/' })) === 2)
  t.match(await clients[1]!.get('next/a'), { version: 1 })
  t.equal((await clients[1]!.leases.ttl((await clients[1]!.get('next/a'))!.leaseId))!.ttl, 30 * dayMs)
  t.notOk((await clients[1]!.get('next/_N_T_/a'))!.leaseId, 'the tag of a path is kept for good')
  const { stale, expired } = await until('the tag', () => other.tagTimes.get('a') ?? null)
  t.ok(expired! - stale! >= 60_000)
})

t.test('a tag that never expires is stored without a duration, because null would count as 0', async t => {
  await startInstance(open).Handler.updateTags(['a'], { expire: Infinity })
  const { value } = await until('the stored tag', () => open().get('next/a'))
  t.strictSame(Object.keys(JSON.parse(value)), ['at', 'origin'])
})

t.test('a starting instance dates the stored tags, so that they do not expire the pages of a later build', async t => {
  const [yesterday, longAgo, begun] = [Date.now() - dayMs, Date.now() - 40 * dayMs, Date.now()]
  const values = { recent: { expire: 0, at: yesterday }, '_N_T_/': { expire: 0, at: longAgo }, released: null }
  for (const [tag, value] of Object.entries(values)) await open().put(`next/${tag}`, JSON.stringify(value))
  const { Handler, tagTimes } = startInstance(open)
  await Handler.get('key', [])
  t.equal(tagTimes.get('recent')!.expired, yesterday)
  t.ok(tagTimes.get('recent')!.stale! >= begun)
  t.same(tagTimes.get('_N_T_/'), { stale: longAgo, expired: longAgo })
  t.ok(tagTimes.get('released')!.expired! >= begun, 'an earlier release stores no time')
})

t.test('an entry is not stored if one of its tags was revalidated while it was made', async t => {
  const { Handler, entries } = startInstance(open)
  const request = new Handler({})
  for (const key of ['/a', '/b']) await request.get(key, asPage)
  await Handler.updateTags(['a'])
  await request.set('/a', page('a'), {})
  await request.set('/b', page('b'), {})
  t.same([...entries.keys()], ['/b'])
})

t.test('without the cluster, built pages are served and tags are shared later', async t => {
  const warnings = collectWarnings(t)
  let isAway = true
  const flaky = async (): Promise<Client> => {
    if (isAway) throw new Error('the disk is away')
    return open()
  }
  const { Handler, tagTimes, isExpired } = startInstance(flaky, {
    '/plain': built(0),
    '/tagged': built(0, 'a'),
    data: built(0)
  })
  await new Handler({}).set('/rendered', page(), {})
  t.same(await Promise.all(['/plain', '/tagged', '/rendered'].map(isExpired)), [false, true, true])
  t.equal(await new Handler({}).get('data', asData), null)
  t.equal(await Handler.get('key', []), undefined)
  await Handler.updateTags(['b'])
  t.ok(tagTimes.has('b'))
  await until('the warnings', () => warnings.length === 2)
  t.same(warnings, [
    'the cache is not used: the disk is away',
    'A revalidated tag has not reached the other instances yet: the disk is away'
  ])
  isAway = false
  await until('the stored tag', () => open().get('next/b'))
  await until('the use of the cache', async () => !(await isExpired('/tagged')))
})

t.test('no call waits for a cluster that does not answer', async t => {
  const { Handler, isExpired } = startInstance(() => new Promise(() => {}), { '/plain': built(0) })
  const [wasExpired] = await Promise.all([isExpired('/plain'), Handler.updateTags(['a'])])
  t.equal(wasExpired, false)
})

t.test('res.revalidate expires the page once on each other instance, also on one that starts later', async t => {
  const key = '/route-cache/PAGES/0a1b/$/price'
  const [one, other] = [
    startInstance(open, { [key]: built(0) }),
    startInstance(open, { [key]: built(0), data: built(0) })
  ]
  t.equal(await other.isExpired(key), false)
  const request = new one.Handler(onDemand(t))
  await request.get(key, asPage)
  await request.set(key, page(), {})
  await until('the expired page', () => other.isExpired(key))

  const repetition = new other.Handler({})
  await repetition.get(key, asPage)
  t.equal(await repetition.get('data', asData), null, 'the data of the page are fetched again')
  await repetition.set(key, page(), {})
  t.same([await one.isExpired(key), await other.isExpired(key)], [false, false])
  t.equal(await startInstance(open, { '/price': built(0) }).isExpired('/price'), true)

  const { Handler, isExpired } = startInstance(open)
  const notFoundByBuild = new Handler({})
  await notFoundByBuild.get(key, asPage)
  await notFoundByBuild.set(key, null, {})
  t.equal(await isExpired(key), true)
})

t.test('only a successful request of res.revalidate is shared', async t => {
  const content = { '/price': built(0) }
  const { Handler } = startInstance(open, content)
  const failed = new Handler(onDemand(t))
  await failed.get('/price', asPage)
  await failed.set('/price', content['/price'].value!, {})
  await new Handler(onDemand(t, { 'x-prerender-revalidate': 'guessed' })).set('/price', page(), {})
  t.equal(await open().count({ prefix: 'next/' }), 0)
  await new Handler(onDemand(t, { 'x-prerender-revalidate-if-generated': '1' })).get('/elsewhere', asPage)
  await until('the shared page', () => open().get('next/_N_T_page:/elsewhere'))
})
