// Which founder of a new cluster restores the continuous backup, in virtual time.
import { t } from 'tap'
import { type RestoreMark, writeRestoreMark } from '../../lib/backup/objects/lineage.ts'
import { usualPace as pace } from '../../lib/backup/pace.ts'
import { awaitRestorer, isStranded, withRestoreMarks } from '../../lib/backup/start/restorer-choice.ts'
import { sleep } from '../../lib/base/process/sleep.ts'
import type { NodeRuntime } from '../../lib/node/run/node-runtime.ts'
import { MemoryBucket } from '../helpers/sim/object-store.ts'
import { hurried } from '../helpers/time/auto-advancing-time.ts'
import { VirtualTime } from '../helpers/time/virtual-time.ts'

const cluster = 'a'.repeat(32)

function founders() {
  const env = hurried(new VirtualTime(), 'founders')
  const reasons: string[] = []
  const waits = (reason: string): void => void reasons.push(reason)
  const parts = { env, store: new MemoryBucket().reader(env), pace, waits, halt: new AbortController().signal }
  /** The founder that has restored the backup, and the seconds until that was decided. */
  const restorerFor = async (rank: number): Promise<readonly [string | null, number]> => {
    const since = env.now()
    return [await awaitRestorer(parts, cluster, rank), (env.now() - since) / 1_000]
  }
  return { parts, reasons, restorerFor }
}

t.test('a founder restores after 12 s of silence for each founder before it', async t => {
  const { restorerFor } = founders()
  for (const rank of [0, 1, 2]) t.strictSame(await restorerFor(rank), [null, 12 * rank])
})

t.test('a complete restore ends the wait of every founder, unless it is that of another cluster', async t => {
  const { parts, restorerFor } = founders()
  const mark: RestoreMark = { cluster, node: 'n2', nonce: 1, percent: 100, isComplete: true }
  await writeRestoreMark(parts.store, mark)
  for (const rank of [0, 1]) t.strictSame(await restorerFor(rank), ['n2', 0])
  await writeRestoreMark(parts.store, { ...mark, cluster: 'b'.repeat(32) })
  t.strictSame(await restorerFor(1), [null, 12])
})

t.test('a founder waits for as long as the restore of another one takes, and reports its progress', async t => {
  const { parts, reasons, restorerFor } = founders()
  const restore = (progress: (percent: number) => void): Promise<void> => {
    progress(40)
    return sleep(parts.env, 60_000, parts.halt)
  }
  const [[restorer]] = await Promise.all([restorerFor(1), withRestoreMarks(parts, { cluster, node: 'n1' }, restore)])
  t.equal(restorer, 'n1')
  t.equal(reasons.at(-1), 'waiting for n1 to restore the backup in s3://simulated: 40 % read')
})

t.test('a node is stranded only without a leader, if its intact log does not list it', async t => {
  const isStrandedWith = (keys: readonly string[], status: object = {}): boolean => {
    const usual = { self: 'n1', leader: null, logIntact: true, membership: { members: keys.map(key => ({ key })) } }
    return isStranded({ node: { raft: { status: { ...usual, ...status } } } } as unknown as NodeRuntime)
  }
  t.ok(isStrandedWith([]))
  t.notOk(isStrandedWith(['n1', 'n2']))
  t.notOk(isStrandedWith([], { leader: 'n2' }))
  t.notOk(isStrandedWith([], { logIntact: false }))
})
