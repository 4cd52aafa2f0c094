// The continuous backup of a machine in memory: its pruning, and the dates of full backups that carry an old save.
import { t } from 'tap'
import { listLogs, listStates } from '../../lib/backup/objects/catalog.ts'
import { readLineage } from '../../lib/backup/objects/lineage.ts'
import { planRestore } from '../../lib/backup/restore/restore-plan.ts'
import type { SimCluster } from '../../lib/sim/cluster.ts'
import { freshSeeds } from '../helpers/seeds.ts'
import { backedUp } from '../helpers/sim/backups/uploading-cluster.ts'
import { allErased, Erasures, notes, secret } from '../helpers/sim/erasures.ts'
import { clientOf, type Stop, stoppingMachines } from '../helpers/sim/saving-cluster.ts'

const seed = freshSeeds(1)[0]!
const longSaveMs = 2_000

async function withBackup(voters: number, saveMs: number) {
  const own: { cluster: SimCluster | null } = { cluster: null }
  const stops: Stop[] = []
  const backup = await backedUp(voters, false, {
    seed,
    machine: stoppingMachines(notes(saveMs), () => own.cluster, stops)
  })
  const { cluster, bucket, end } = backup
  own.cluster = cluster
  const client = clientOf(cluster)
  await end(client.propose(secret))
  await cluster.runAsync(30_000)
  for (const command of ['public', 'count']) await end(client.propose(command))
  const objectsWithSecret = () =>
    [...bucket.objects].filter(([, bytes]) => Buffer.from(bytes).includes(secret)).map(([name]) => name)
  const makeFullBackup = async (): Promise<void> => {
    backup.clock.offset += 90_000_000
    await cluster.runAsync(10_000)
  }
  return { ...backup, client, stops, erasures: new Erasures(cluster), objectsWithSecret, makeFullBackup }
}

t.test('pruning replaces a full backup that has the events, although no command has followed it', async t => {
  const { erasures, uploaders, objectsWithSecret, makeFullBackup } = await withBackup(1, 0)
  await makeFullBackup()
  t.match(objectsWithSecret().join(), '/state/')
  const run = erasures.begin()
  t.strictSame([await erasures.finish(run), await erasures.prune(run, uploaders)], [['erased'], 'erased'])
  t.strictSame(objectsWithSecret(), [])
})

for (const voters of [2, 3])
  t.test(`with long saves, the leader of ${voters} voters prunes without another save`, async t => {
    const { cluster, stops, erasures, uploaders, objectsWithSecret } = await withBackup(voters, longSaveMs)
    const run = erasures.begin()
    t.strictSame(await erasures.finish(run), allErased(cluster.nodes))
    const [leader, since] = [cluster.leader!, cluster.world.now]
    t.equal(await erasures.prune(run, uploaders), 'erased')
    t.strictSame([objectsWithSecret(), stops.filter(({ id, from }) => id === leader.id && from >= since)], [[], []])
  })

t.test('under load, no object of the log has records from both sides of the long save', async t => {
  const { cluster, client, erasures, uploaders, objectsWithSecret } = await withBackup(1, longSaveMs)
  const load = (): void => void cluster.world.after(20, null, () => (void client.propose('count'), load()))
  load()
  // Only the first erasure finds events. The others do not wait for clients, so they save before the next upload.
  for (const pauseMs of [0, 300, 700, 1_100, 1_500]) {
    await erasures.pass(pauseMs)
    const run = erasures.begin()
    t.strictSame([await erasures.finish(run), await erasures.prune(run, uploaders)], [['erased'], 'erased'])
  }
  t.strictSame(objectsWithSecret(), [])
})

t.test(
  'with long saves, pruning refuses a full backup that it has not asked for, and a second run succeeds',
  async t => {
    const { erasures, uploaders, objectsWithSecret, makeFullBackup } = await withBackup(1, longSaveMs)
    const [first, second] = [erasures.begin(), erasures.begin()]
    await erasures.finish(first)
    await makeFullBackup()
    t.equal(await erasures.prune(first, uploaders), 'a full backup was made during the erasure')
    await erasures.finish(second)
    t.strictSame([await erasures.prune(second, uploaders), objectsWithSecret()], ['erased', []])
  }
)

t.test('a full backup that carries an old save puts no moment in doubt, and is not taken for a later one', async t => {
  const { cluster, client, store, clock, uploaders, end } = await withBackup(3, longSaveMs)
  const moments: { time: number; index: number }[] = []
  const write = async (): Promise<void> => {
    await end(client.propose('count'))
    await cluster.runAsync(10_000)
    moments.push({ time: clock.offset + Math.floor(cluster.world.now), index: cluster.leader!.node!.applied })
    await cluster.runAsync(10_000)
  }
  for (let count = 0; count < 9; count++) await write()
  const { id, replicated } = cluster.leader!
  const { flushed } = replicated!
  // This makes the leader upload its last save, and then fails instead of removing anything.
  const pruning = uploaders.get(id)!.prune(Number.POSITIVE_INFINITY, flushed)
  t.match(await end(pruning.catch(String)), /missing/)
  await write()
  const lineage = await readLineage(store)
  const state = (await listStates(store, lineage[0]!)).at(-1)!
  t.ok(state.index === flushed && flushed < moments[0]!.index && state.time > moments.at(-2)!.time)
  for (const { time, index } of moments)
    t.equal((await planRestore(store, lineage, { time, warn: line => t.fail(line) })).index, index)

  // The date of the upload must not hide that the log has lost its end.
  const logs = await listLogs(store, lineage[0]!, 0)
  await end(Promise.all(logs.filter(({ index }) => index > moments[2]!.index).map(({ name }) => store.remove(name))))
  await t.rejects(planRestore(store, lineage, { time: moments[7]!.time }), /cannot restore .*: the nearest moment/)
})
