// Queues of one client with equal job ids and group names each follow a model of their own.
import assert from 'node:assert/strict'
import { t } from 'tap'
import { Random } from '../../lib/base/random.ts'
import { createQueue, type JobQueue } from '../../lib/queue/queue.ts'
import { runSeed } from '../helpers/seeds.ts'
import { SimQueue } from '../helpers/sim/sim-queues.ts'

interface ModelledQueue {
  readonly queue: JobQueue
  /** The data of the waiting jobs, by their ids. */
  readonly jobs: Map<string, number>
}

interface Change extends ModelledQueue {
  readonly kind: 'add' | 'replace' | 'remove'
  readonly id: string
  readonly data: number
}

/** A job belongs to the group whose name is its id, except for the last one. */
const ids = ['a', 'a2', 'plain']
const random = new Random(runSeed, 'equal ids')

function drawChanges(queues: readonly ModelledQueue[]): Change[] {
  const kind = (['add', 'replace', 'replace', 'remove'] as const)[random.below(4)]!
  const id = ids[random.below(ids.length)]!
  return queues.filter(() => random.chance(0.6)).map(each => ({ ...each, kind, id, data: random.below(1e9) }))
}

function send(target: JobQueue | ReturnType<JobQueue['joinTransaction']>, { kind, id, data }: Change): unknown {
  if (kind === 'remove') return target.remove(id)
  return target.add(data, {
    id,
    remember: 0,
    replace: kind === 'replace',
    ...(id !== 'plain' && { group: { name: id, concurrency: 1 } })
  })
}

function applyToModel({ jobs, kind, id, data }: Change): void {
  if (kind === 'remove') jobs.delete(id)
  else if (kind === 'replace' || !jobs.has(id)) jobs.set(id, data)
}

async function changeQueues({ db }: SimQueue, queues: readonly ModelledQueue[]): Promise<void> {
  const changes = drawChanges(queues)
  if (random.chance(0.5)) await Promise.all(changes.map(change => send(change.queue, change)))
  else {
    // As documented, `remove` does not see a job that its own transaction adds without `replace`.
    const isAdded = ({ queue, id }: Change): boolean =>
      changes.some(earlier => earlier.kind === 'add' && earlier.queue === queue && earlier.id === id)
    changes.push(...drawChanges(queues).filter(change => change.kind !== 'remove' || !isAdded(change)))
    const failure = random.chance(0.2) ? new Error('the function fails') : null
    const transaction = db.transact(async tx => {
      for (const change of changes) await send(tx.in(change.queue), change)
      if (failure !== null) throw failure
    })
    if (failure !== null) return await assert.rejects(transaction, failure)
    await transaction
  }
  for (const change of changes) applyToModel(change)
}

async function checkJobs({ queue, jobs }: ModelledQueue): Promise<void> {
  const found = await Promise.all(ids.map(id => queue.get(id)))
  assert.deepEqual(
    found.map(job => job?.data),
    ids.map(id => jobs.get(id))
  )
  assert.equal((await queue.counts()).waiting, jobs.size)
}

t.test(`changes, pauses and workers concern only their queue, with seed ${runSeed}`, async t => {
  const world = await SimQueue.start(t)
  const { sim, db } = world
  const all = [world.queue, createQueue(db, 'jobs2'), createQueue(db.namespace('tenant/'), 'jobs')]
  const queues = all.map((queue): ModelledQueue => ({ queue, jobs: new Map() }))
  for (const paused of queues) {
    for (let step = 0; step < 15; step++) {
      await sim.end(changeQueues(world, queues))
      await sim.end(Promise.all(queues.map(checkJobs)))
    }
    await sim.end(paused.queue.group('a').pause())
    const started = queues.map((): [string, unknown][] => [])
    const workers = all.map((queue, at) => queue.work(({ id, data }) => void started[at]!.push([id, data])))
    await sim.rest(1_000)
    await sim.end(Promise.all(workers.map(worker => worker.stop())))
    await sim.end(paused.queue.group('a').resume())
    for (const [at, { jobs }] of queues.entries()) {
      const due = [...jobs].filter(([id]) => jobs !== paused.jobs || id !== 'a')
      t.strictSame(started[at]!.map(String).sort(), due.map(String).sort())
      for (const [id] of due) jobs.delete(id)
    }
  }
})
