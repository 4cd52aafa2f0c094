// A read of the history uses a watch, but must not wait for a lost cluster as a watch does. In virtual time.
import { t } from 'tap'
import type { Client } from '../../../lib/client/client.ts'
import { replayChanges } from '../../../lib/client/watch/key-changes.ts'
import { undoWrites } from '../../../lib/undo/writes/undo-writes.ts'
import { SimClients } from '../../helpers/sim/sim-clients.ts'

const everything = { from: '', to: null, after: 1, now: () => 0 }
const reads: Record<string, (db: Client<Uint8Array>) => Promise<unknown>> = {
  history: async db => {
    for await (const _ of db.history('key'));
  },
  replay: db => replayChanges(db, { from: new Uint8Array(0), to: null }, 1, () => {}),
  undo: db => undoWrites(db, { ...everything, isPreview: true })
}

async function start() {
  const sim = await new SimClients(1, 1).awaitBootstrap()
  const db = sim.client().db.sub('', 'bytes') as Client<Uint8Array>
  for (const byte of [1, 2, 3]) await sim.end(db.put('key', Uint8Array.of(byte)))
  return { sim, db, crash: () => sim.cluster.nodes[0]!.crash('power') }
}

for (const [name, read] of Object.entries(reads)) {
  t.test(`${name} waits for a slow watch, and times out once the cluster is lost`, async t => {
    const { sim, db, crash } = await start()
    const watch = db.watch.bind(db)
    let isClosed = false
    // This watch reports nothing, like one whose node searches a long history.
    db.watch = () => {
      const silent = watch({ key: 'unchanged' })
      const close = silent.return!.bind(silent)
      return Object.assign(silent, { return: () => ((isClosed = true), close()) })
    }
    let outcome: unknown = 'pending'
    read(db).then(
      () => (outcome = 'done'),
      (error: unknown) => (outcome = error)
    )
    const longMs = 2 * db.internals.session.timeoutMs
    await sim.rest(longMs)
    t.equal(outcome, 'pending')
    crash()
    await sim.rest(longMs)
    t.match(outcome, { code: 'TIMED_OUT' })
    t.ok(isClosed)
  })
}
