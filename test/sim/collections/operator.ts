// What operators do meanwhile: they change indexes, quotas and roles, take back writes, and install releases.
import type { Random } from '../../../lib/base/random.ts'
import type { Client } from '../../../lib/client/kv-client.ts'
import { indexCommand } from '../../../lib/collection/admin/index-admin.ts'
import { type IndexCommand, indexVersion } from '../../../lib/protocol/kv/indexes/commands.ts'
import type { SimCluster } from '../../../lib/sim/cluster.ts'
import { undoWrites } from '../../../lib/undo/writes/undo-writes.ts'
import { declaration } from '../../helpers/machine/index-requests.ts'
import type { RunContext } from './context.ts'
import { type IndexName, indexes, indexNames, namespaces, pick } from './records.ts'

function send(db: Client, command: IndexCommand): Promise<unknown> {
  const { session } = db.internals
  return session.attempt(() => session.sendWrite(indexCommand(command), {}))
}

/** Collections ask for steps that would build these small indexes at once. */
export function declareWithSmallSteps(db: Client, random: Random, name: IndexName): Promise<unknown> {
  return send(db, declaration(indexes[name].definition, pick(random, namespaces), pick(random, [1, 10, 20, 50])))
}

export async function changeIndex(context: RunContext, db: Client, random: Random): Promise<unknown> {
  const name = pick(random, indexNames)
  const id = context.store.indexes.find(indexes[name].definition)?.id
  if (id === undefined) return await declareWithSmallSteps(db, random, name)
  if (random.chance(0.4))
    return await send(db, { op: 'rebuildIndex', id, isGuarded: id % 4 !== 0 }).then(() => context.count('rebuild'))
  const dropped = send(db, { op: 'dropIndex', id, isForced: random.chance(0.9) }).then(() => context.count('drop'))
  // Otherwise the application declares it again.
  return await Promise.all([dropped, random.chance(0.6) ? declareWithSmallSteps(db, random, name) : null])
}

export async function changeQuota({ store }: RunContext, db: Client, random: Random): Promise<void> {
  const prefix = pick(random, ['t/', 't/a/'])
  const used = store.quotas.states.find(quota => quota.prefix === prefix)?.bytes ?? 4_000
  if (random.chance(0.3)) await db.quotas.delete(prefix)
  else await db.quotas.set(prefix, { maxBytes: used + random.below(1_000) })
}

export async function changeRole({ auth }: Client, random: Random): Promise<void> {
  if (random.chance(0.3)) await auth.revokeRole('guest', 'guest')
  else await Promise.all([auth.grantPermission('app', 'index', { prefix: 't/' }), auth.grantRole('guest', 'guest')])
}

export async function undoRecentWrites(context: RunContext, db: Client<Uint8Array>, random: Random): Promise<void> {
  const { store, cluster } = context
  const after = Math.max(1, store.revision - random.below(15))
  const terms = { from: 't/', to: 't0', after, ttlMs: 1_000, isPreview: false, now: () => cluster.world.now }
  const { report } = await undoWrites(db, terms)
  context.count('undone transaction', report.undone)
}

/** The last machine version without indexes, with which a stored cluster may start. */
export const olderVersion = indexVersion - 1

/** Upgrades the nodes one by one. The first is rolled back once. */
export function scheduleUpgrades({ nodes, world }: SimCluster): void {
  for (const [step, node] of [nodes[0]!, nodes[0]!, ...nodes].entries()) {
    world.after(200 * (step + 1), null, () => {
      node.versionMax = step === 1 ? olderVersion : null
      if (node.processRun === null) return
      node.crash('killed')
      world.after(50, null, () => node.start())
    })
  }
}
