// What a client reads never goes back behind what it has seen, whichever node answers; and `history` while the
// history is compacted.
import { t } from 'tap'
import { copySeen, noticeRollback } from '../../../lib/client/connection/seen-state.ts'
import { history } from '../../../lib/client/read/history.ts'
import { type SimClient, SimClients } from '../../helpers/sim/sim-clients.ts'

void t.test('session reads and new watches have everything that the client has seen', async t => {
  for (let seed = 1; seed <= 3; seed++) {
    const sim = await new SimClients(seed).awaitBootstrap()
    const [{ db }, { db: other }] = (await sim.clients(2)) as [SimClient, SimClient]
    const { nodes, links, leader } = sim.cluster
    const lagging = nodes.find(({ id }) => id !== leader!.id)!.id
    const watch = other.watch({ key: 'k' })
    await sim.end(watch.ready())
    for (let round = 1; round <= 8; round++) {
      // This node gets nothing from the leader for a part of the rounds.
      const lifts = round % 2 === 0 ? [] : [links.cut([leader!.id], [lagging])]
      const { revision } = await sim.end(db.put('k', `${round}`))
      const { value } = await sim.end(watch.next())
      t.equal(value!.revision, revision)
      for (const client of [db, other]) {
        const fresh = client.watch({ key: 'k' })
        const read = await sim.end(client.read('k', { consistency: 'session' }))
        t.match(read, { entry: { value: `${round}` } }, `seed ${seed}, round ${round}`)
        t.equal(await sim.end(client.count({ prefix: 'k', consistency: 'session' })), 1)
        const range = client.range({ prefix: 'k', consistency: 'session' })
        t.match(await sim.end(range.next()), { value: { value: `${round}` } })
        t.ok((await sim.end(fresh.ready())) >= revision, 'a watch begins after what the client has seen')
        await sim.end(client.put('k', `${round}`))
        const { value: batch } = await sim.end(fresh.next())
        t.ok(batch!.revision > revision, 'and reports none of it')
        await sim.end(watch.next())
        await fresh.return?.()
      }
      for (const lift of lifts) lift()
    }
    await sim.end(Promise.all([db.close(), other.close()]))
  }
})

void t.test('history returns what is kept, whenever a compaction runs', async t => {
  const sim = await new SimClients(1).awaitBootstrap()
  const [{ db }] = (await sim.clients(1)) as [SimClient]
  const revisions: number[] = []
  let compacted = 0
  for (let call = 1; call <= 14; call++) {
    for (let at = 0; at < 4; at++) {
      revisions.push((await sim.end(db.put('k', `${revisions.length}`))).revision)
      await sim.end(db.put('other', 'v'))
    }
    const last = revisions.at(-1)!
    // The second value from the end is the last one that goes.
    const next = revisions.at(-2)!
    const before = compacted
    let calls = 0
    const compactAt = async (): Promise<void> => {
      if (++calls === call) await db.cluster.compact((compacted = next))
    }
    const store = {
      read: async (...args: Parameters<typeof db.read>) => {
        const found = await db.read(...args)
        await compactAt()
        return found
      },
      get: async (key: string, options: object) => {
        const found = await db.get(key, options)
        await compactAt()
        return found
      },
      watch: (options: object) => db.watch(options)
    }
    const found = await sim.end(
      (async () => {
        const all: number[] = []
        for await (const { entry } of history(db.internals.session.context.env, store as never, 'k', {})) {
          all.push(entry.modRevision)
          await compactAt()
        }
        return all
      })()
    )
    t.equal(found.at(-1), last, `compaction at call ${call}`)
    t.ok(found.includes(next), 'the oldest entry that is kept')
    t.same(
      found,
      [...new Set(found)].sort((a, b) => a - b),
      'each once, in order'
    )
    t.ok(found.every(revision => revisions.includes(revision) && revision >= Math.min(before, next)))
  }
  await sim.end(db.close())
})

void t.test('only an answer below what was seen before the question is a rollback, and it counts once', async t => {
  const outcomeOf = (...answers: (readonly [index: number, revision: number])[]): number[] => {
    let rollbacks = 0
    const client = { seenIndex: 20, seenRevision: 10, seenEpoch: 0, rolledBack: () => void rollbacks++ }
    const before = copySeen(client)
    Object.assign(client, { seenIndex: 30, seenRevision: 15 })
    for (const answer of answers) noticeRollback(client, before, ...answer)
    return [rollbacks, client.seenIndex, client.seenRevision]
  }
  t.strictSame(outcomeOf([20, 10]), [0, 30, 15])
  t.strictSame(outcomeOf([19, 10]), [1, 19, 10])
  t.strictSame(outcomeOf([20, 9], [18, 8]), [1, 20, 9])
})

void t.test('an ordinary linearizable read notices a rollback, and a stale one does not', async t => {
  const sim = await new SimClients(1, 1).awaitBootstrap()
  const { db } = sim.client()
  const { context } = db.internals.session
  context.seenRevision = 1_000
  await sim.end(db.get('k', { consistency: 'stale' }))
  t.equal(context.seenRevision, 1_000)
  const { revision } = await sim.end(db.read('k'))
  t.equal(context.seenRevision, revision)
})
