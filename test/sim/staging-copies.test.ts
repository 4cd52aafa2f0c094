// An operator copies the data directories of a running cluster to other machines, and starts nodes on them.
import assert from 'node:assert/strict'
import { t } from 'tap'
import type { SimNode } from '../../lib/sim/node/sim-node.ts'
import { freshSeeds } from '../helpers/daily.ts'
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
      await assert.rejects(db.cluster.move(request, { timeout: 2_000 }), /is still connected at|is the address of/)
  })
  assert.deepEqual(loggedAddresses(site.cluster.leader!), nodes.map(addressOf))

  const original = nodes[random.below(nodes.length)]!
  original.crash(random.chance(0.5) ? 'killed' : 'power')
  const moved = copyOf(site, original)
  await site.serve(moved)
  await site.until('the member has moved', () => loggedAddresses(moved)?.includes(addressOf(moved)) === true)
}

for (const seed of freshSeeds(8)) {
  t.test(`a leader moves a member only when it has left its old address: seed ${seed}`, t =>
    t.resolves(askForMoves(seed))
  )
}
