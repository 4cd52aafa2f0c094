// What a node without a cluster concludes from its options and from the answers so far.
import { t } from 'tap'
import {
  beginSearch,
  type DiscoveryOptions,
  planOf,
  type Search,
  searchReasons,
  withAnswer,
  withInit,
  withSurvey
} from '../../../lib/cluster/life-cycle/discovery.ts'
import { goneAfterMs } from '../../../lib/network/bootstrap-contacts.ts'
import type { BootstrapSurvey } from '../../../lib/network/bootstrap-plan.ts'

const nodes = [1, 2, 3, 4].map(number => ({ id: `n${number}`, address: `10.0.0.${number}:7001` }))
const first = (count: number): Map<string, string> =>
  new Map(nodes.slice(0, count).map(node => [node.id, node.address]))
const listed: DiscoveryOptions = {
  id: 'n1',
  advertise: nodes[0]!.address,
  cluster: first(3),
  join: [],
  dnsCluster: null,
  waitForInit: false,
  learner: false,
  ephemeral: false,
  backupTo: null
}
const dnsCluster = { host: 'db', port: 7001, statedPort: null, members: 3, hasGivenId: false }
const inDns = { ...listed, cluster: first(1), dnsCluster }
const quiet: BootstrapSurvey = { clusters: [], silent: [], learners: [], waiting: [], init: null }

function found(members: typeof nodes): Search {
  return withAnswer(beginSearch(inDns, 0), { members, ttlMs: 0, hasServices: false }, 0)
}

t.test('listed nodes begin at once, and a node in DNS knows nothing before the first answer', async t => {
  t.match(beginSearch(listed, 0), { named: nodes.slice(0, 3), namedSince: 0, freshness: { isCurrent: true } })
  t.strictSame(searchReasons(listed, beginSearch(listed, 0)), [
    'asking the other nodes whether they belong to a cluster'
  ])
  t.strictSame(searchReasons(inDns, beginSearch(inDns, 0)), ['waiting for an answer of DNS'])
})

t.test('a node listens for an earlier cluster unless no other machine can have joined it', async t => {
  const awaits = (options: Partial<DiscoveryOptions>): boolean =>
    planOf({ ...listed, ...options }, beginSearch({ ...listed, ...options }, 0)).awaitsProbes === true
  t.ok(awaits({}))
  t.ok(awaits({ cluster: first(1), peerSecret: Buffer.from('secret') }))
  t.notOk(awaits({ cluster: first(1) }))
  t.notOk(awaits({ isFirstCluster: true }))
  t.notOk(awaits({ ephemeral: true, backupTo: 's3://b' }))
  t.notOk(awaits(inDns))
})

t.test('the nodes that are no founders are asked, without the own address', async t => {
  const own = { ...inDns, id: 'n4', advertise: nodes[3]!.address }
  t.strictSame(planOf(inDns, found(nodes)).others, [nodes[3]!.address])
  t.strictSame(planOf(own, found(nodes)).others, [])
})

t.test('only a founder waits for current answers of DNS', async t => {
  const outdated = { ...found(nodes), freshness: beginSearch(inDns, 0).freshness }
  t.ok(planOf(inDns, outdated).isPassive)
  t.notOk(planOf({ ...inDns, id: 'n4', advertise: nodes[3]!.address }, outdated).isPassive)
})

t.test('init overrules an address from the moment at which it counts as gone', async t => {
  const silent = [{ address: nodes[2]!.address, since: 1_000, isPortClosed: false }]
  const search = withSurvey(beginSearch(listed, 0), { ...quiet, silent })
  t.strictSame(withInit(listed, search, 1_000 + goneAfterMs - 1).init, { number: 1, overruled: [] })
  t.strictSame(withInit(listed, search, 1_000 + goneAfterMs).init, { number: 1, overruled: [nodes[2]!.address] })
})

t.test('a node follows the first call of init that it hears of, whatever its number', async t => {
  const init = { number: 0, overruled: [] }
  t.equal(withSurvey(beginSearch(listed, 0), { ...quiet, init }).init, init)
})

t.test('a node advises init only after it has asked the others', async t => {
  const options = { ...listed, waitForInit: true }
  const search = beginSearch(options, 0)
  t.strictSame(searchReasons(options, search), ['asking the other nodes whether they belong to a cluster'])
  t.strictSame(searchReasons(options, withSurvey(search, quiet)), [
    'waiting for stretto init: run it once to create the cluster'
  ])
})
