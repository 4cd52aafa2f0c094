// An operator copies the data directories of a running cluster to other machines, and starts nodes on them.
import assert from 'node:assert/strict'
import { t } from 'tap'
import { askAsNode } from '../../lib/cluster/membership/cluster-access.ts'
import { welcomeOf } from '../../lib/server/clients/welcome.ts'
import type { SimNode } from '../../lib/sim/node/sim-node.ts'
import { freshSeeds } from '../helpers/seeds.ts'
import { isReady, StartMistakes } from '../helpers/sim/start-mistakes.ts'

const addressOf = (node: SimNode): string => node.parts.address
const loggedAddresses = ({ node }: SimNode) => node?.raft.status.membership.members.map(({ address }) => address)

async function startProduction(seed: number, count: number) {
  const site = new StartMistakes(seed, count, seed % 3 === 0 ? 40 : 1)
  for (const node of site.nodes) site.start(node, site.byList)
  await site.until('production is ready', () => site.nodes.every(isReady))
  await site.call(site.nodes[0]!, db => db.put('owner', 'production'))
  return { site, random: site.cluster.world.random('operator') }
}

/** A machine with a copy of the node's disk, which does not run yet. */
function copyOf({ cluster }: StartMistakes, { id, disk, parts }: SimNode): SimNode {
  const settings = { host: `${id}.staging`, explainsWaiting: true, admission: parts.admission! }
  const copy = cluster.add(id, `${id}.staging.test:7001`, settings)
  copy.disk.copyFrom(disk)
  return copy
}

/** Requests that reach production ask for new addresses, or for a swap. Then one member really moves. */
async function askForMoves(seed: number): Promise<void> {
  const { site, random } = await startProduction(seed, 3)
  const { nodes } = site
  const isSwap = random.chance(0.5)
  const requests = nodes.map(({ id, durable: { incarnation } }, at) => {
    return { id, incarnation, address: isSwap ? addressOf(nodes.at(at - 1)!) : `${id}.staging.test:7001` }
  })
  await site.call(nodes[0]!, async db => {
    for (const request of requests)
      await assert.rejects(
        askAsNode(db.internals.session, { op: 'move', ...request }, { timeout: 2_000 }),
        /is still connected at|is the address of/
      )
  })
  assert.deepEqual(loggedAddresses(site.cluster.leader!), nodes.map(addressOf))

  const original = nodes[random.below(nodes.length)]!
  original.crash(random.chance(0.5) ? 'killed' : 'power')
  const moved = copyOf(site, original)
  await site.serve(moved)
  await site.until('the member has moved', () => loggedAddresses(moved)?.includes(addressOf(moved)) === true)
}

function checkReferrals(site: StartMistakes, copies: readonly SimNode[]): void {
  const named = copies.flatMap(({ id, runtime }) => welcomeOf(id, runtime).members)
  for (const { address } of named) assert(!site.nodes.map(addressOf).includes(address), `a copy names ${address}`)
}

/** A leader of an earlier release leaves a missing member at the address of its original. */
async function restartHalfMoved(site: StartMistakes, copies: readonly SimNode[], original: SimNode): Promise<void> {
  await site.pass(3_000)
  const leader = copies.find(({ node }) => node?.raft.status.role === 'leader')!.node!
  const { membership } = leader.raft.status
  const address = addressOf(original)
  const members = membership.members.map(member => (member.id === original.id ? { ...member, address } : member))
  leader.changeMembership({ ...membership, members }, assert.ifError)
  await site.until('the old address is stored', () => copies.every(copy => loggedAddresses(copy)?.includes(address)))
  await site.pass(500)
  for (const copy of copies) copy.crash('killed')
  // The first one is without a leader for so long that it asks the other members.
  copies[0]!.start()
  await site.pass(5_000)
  for (const copy of copies.slice(1)) copy.start()
}

/** Staging has a list of its own. Its nodes start and restart in any order, and one may be missing or empty. */
async function startWithList(seed: number): Promise<void> {
  const { site, random } = await startProduction(seed, [1, 3, 3, 5][seed % 4]!)
  const copies = site.nodes.map(node => copyOf(site, node))
  const cluster = new Map(copies.map(copy => [copy.id, addressOf(copy)]))
  site.checkInvariant = () => {
    checkReferrals(site, copies)
    for (const { host, remote } of site.cluster.memoryNetwork.links)
      assert(!host.includes('staging') || !site.nodes.some(node => node.host === remote), `${host} dials ${remote}`)
  }
  const late = copies.length > 1 && random.chance(0.7) ? copies[random.below(copies.length)] : undefined
  const started = copies.filter(copy => copy !== late)
  for (let step = 0; step < 8; step++) {
    site.start(started[random.below(started.length)]!, { cluster })
    await site.pass(random.below(random.chance(0.5) ? 100 : 4_000))
  }
  for (const copy of started) site.start(copy, { cluster })
  await site.call(started[0]!, db => db.put('owner', 'staging'))
  const hasNewAddresses = (copy: SimNode): boolean => loggedAddresses(copy)?.join() === copies.map(addressOf).join()
  await site.until('staging has stored all its addresses', () => started.every(hasNewAddresses))
  if (late !== undefined) {
    if (random.chance(0.3)) site.wipe(late)
    else await restartHalfMoved(site, started, site.nodes[copies.indexOf(late)]!)
    await site.serve(late, { cluster })
  }
  assert.equal((await site.call(site.nodes[0]!, db => db.get('owner')))?.value, 'production')
}

/** Without a list, the copies look like members that have moved. They dial production, which refuses them. */
async function startWithoutList(seed: number): Promise<void> {
  const { site, random } = await startProduction(seed, 3)
  const copies = site.nodes.slice(random.below(3)).map(node => copyOf(site, node))
  const secret = random.chance(0.5) && { peerSecret: new TextEncoder().encode('the secret of staging') }
  site.checkInvariant = () => checkReferrals(site, copies)
  for (const copy of copies) site.start(copy, { ...secret })
  await site.call(copies[0]!, db => assert.rejects(db.put('owner', 'staging', { timeout: 8_000 })))
  assert.equal((await site.call(site.nodes[0]!, db => db.get('owner')))?.value, 'production')
  for (const node of site.nodes) assert.deepEqual(loggedAddresses(node), site.nodes.map(addressOf))
}

t.test('a node that moves first with the final list says why it is alone', async t => {
  const { site } = await startProduction(1, 3)
  const reasonsOf = ({ supervisor }: SimNode) => supervisor!.readiness().reasons
  const [first, second, third] = site.nodes as [SimNode, SimNode, SimNode]
  first.crash('killed')
  const moved = copyOf(site, first)
  site.start(moved, { cluster: new Map(site.nodes.map(({ id }) => [id, `${id}.staging.test:7001`])) })
  await site.pass(5_000)
  t.match(reasonsOf(moved).join('; '), /^no leader is known; --cluster has new addresses .* change only its entry$/)

  await site.serve(moved, { cluster: new Map(site.byList.cluster).set(moved.id, addressOf(moved)) })
  for (const node of [second, third]) node.crash('killed')
  await site.pass(5_000)
  t.strictSame(reasonsOf(moved), ['no leader is known'], 'the list is not the cause now')
})

for (const seed of freshSeeds(Number(process.env['FC_RUNS'] ?? 8))) {
  t.test(`copies with their own list never contact production: seed ${seed}`, t => t.resolves(startWithList(seed)))
  t.test(`copies without a list send no client to production: seed ${seed}`, t => t.resolves(startWithoutList(seed)))
  t.test(`a leader moves a member only when it has left its old address: seed ${seed}`, t =>
    t.resolves(askForMoves(seed))
  )
}
