// What a wrong wall clock does to the continuous backup, in virtual time.
import { t } from 'tap'
import { listLogs, listStates } from '../../lib/backup/objects/catalog.ts'
import { readLineage } from '../../lib/backup/objects/lineage.ts'
import { backedUp } from '../helpers/sim/backups/uploading-cluster.ts'
import { epoch } from '../helpers/sim/platform/instance-backup.ts'

const hourMs = 3_600_000
const yearMs = 365 * 24 * hourMs

async function started(voters: number) {
  const parts = await backedUp(voters, false)
  const { cluster, store, clock, db, end } = parts
  const generation = (await readLineage(store))[0]!
  const now = (): number => clock.offset + Math.floor(cluster.world.now)
  /** Returns a true time at which this write was the last one, and the last record at that time. */
  const write = async () => {
    await end(db.put('key', 'value'))
    await cluster.runAsync(3_000)
    const moment = { time: now(), index: cluster.leader!.node!.applied }
    await cluster.runAsync(2_000)
    return moment
  }
  return { ...parts, generation, now, write, states: () => listStates(store, generation) }
}

t.test('one wrong clock among three dates nothing, neither after a jump nor after a start', async t => {
  const { cluster, store, generation, clockErrors, statusOf, now, write, states } = await started(3)
  const { id } = cluster.leader!
  for (const errorMs of [-yearMs, yearMs]) {
    clockErrors.set(id, errorMs)
    t.not(statusOf(id).restorableUpTo, null, 'before the other voters have answered')
    await write()
  }
  // Only the node with the wrong clock has the last write, so it is elected, and finds just one other clock.
  const [leader, other] = [cluster.leader!, cluster.nodes.find(node => node.id !== id)!]
  other.crash('killed')
  await write()
  for (const node of cluster.nodes) if (node !== other) node.crash('killed')
  for (const node of [leader, other]) node.start()
  await write()
  const objects = [...(await states()), ...(await listLogs(store, generation, 0))]
  t.strictSame(
    objects.filter(({ time }) => time < epoch || time > now()),
    []
  )
  t.equal((await states()).length, 1)
})

t.test('a date in the future hides no lag, and does not end the daily full backups', async t => {
  const { bucket, clock, clockErrors, uploaders, statusOf, until, now, write, states } = await started(1)
  clockErrors.set('n1', yearMs)
  await write()
  await write()
  bucket.isAway = true
  clockErrors.clear()
  await write()
  t.equal(statusOf('n1').restorableUpTo, null)
  t.ok(uploaders.get('n1')!.lagMs >= 5_000)
  bucket.isAway = false
  await until(() => Math.abs(now() - (statusOf('n1').restorableUpTo ?? 0)) < 6_000)
  const last = (await states()).at(-1)!
  t.ok(last.time > now())
  clock.offset += 25 * hourMs
  await write()
  await write()
  t.equal((await states()).filter(({ index }) => index > last.index).length, 1)
})

t.test('an idle node corrects its head, and makes one full backup a day beside one in the future', async t => {
  const { cluster, clock, clockErrors, statusOf, now, states } = await started(1)
  await cluster.runAsync(30_000)
  clockErrors.set('n1', yearMs)
  await cluster.runAsync(10_000)
  clockErrors.clear()
  await cluster.runAsync(10_000)
  t.ok(now() - statusOf('n1').restorableUpTo! < 10_000)
  const before = new Set((await states()).map(({ time }) => time))
  clock.offset += 25 * hourMs
  await cluster.runAsync(20_000)
  t.equal((await states()).filter(({ time }) => !before.has(time)).length, 1)
})
