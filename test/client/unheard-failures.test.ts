// A handle prints a failure that no listener, loop or signal receives, and nothing after an abort or `close`.
import { t } from 'tap'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import type { Client } from '../../lib/client/kv-client.ts'
import { createCollection } from '../../lib/collection/collection.ts'
import { collectionTest, errorOf, type SimCollections } from '../helpers/sim/sim-collections.ts'

interface Handle {
  /** Makes the owner receive a failure. */
  readonly hear: () => unknown
  readonly end: () => Promise<unknown>
}

interface Kind {
  readonly open: (db: Client, signal: AbortSignal) => Promise<Handle>
  readonly fail: (world: SimCollections, db: Client) => unknown
  /** The signal of the call also ends the handle. */
  readonly isAbortable?: boolean
}

const refuseWatches: Kind['fail'] = (_, db) =>
  db.internals.session.watches.fail(new StrettoError('UNAUTHENTICATED', 'refused'))

const revokeLeases: Kind['fail'] = async ({ other }) => {
  for await (const { id } of other.leases.list()) await other.leases.revoke(id)
}

function stream(open: (db: Client, signal: AbortSignal) => AsyncIterableIterator<unknown>): Kind {
  const drain = async (items: AsyncIterable<unknown>) => {
    for await (const _ of items);
  }
  return {
    open: async (db, signal) => {
      const items = open(db, signal)
      return { hear: () => void errorOf(drain(items)), end: () => items.return!() }
    },
    fail: refuseWatches,
    isAbortable: true
  }
}

function holder(acquire: (db: Client) => ReturnType<Client['lock']>): Kind {
  return {
    open: async db => {
      const held = await acquire(db)
      return { hear: () => held.signal, end: () => held.release() }
    },
    fail: revokeLeases
  }
}

const kinds: Readonly<Record<string, Kind>> = {
  mirror: {
    open: async (db, signal) => {
      const mirror = await db.sub('config/', 'json').mirror({ signal })
      return { hear: () => mirror.on('error', () => {}), end: () => mirror.close() }
    },
    fail: async ({ other }) => other.delete('config/a', { ifRevision: (await other.put('config/a', '{')).revision }),
    isAbortable: true
  },
  watch: stream((db, signal) => db.watch({ signal })),
  'live query': stream((db, signal) =>
    createCollection(db, 'c/', 'json', { indexes: { a: ['a'] } }).by.a.live({ signal })
  ),
  lease: {
    open: async db => {
      const lease = await db.lease({ ttl: '10s' })
      return { hear: () => lease.lost, end: () => db.leases.revoke(lease) }
    },
    fail: revokeLeases
  },
  lock: holder(db => db.lock('l')),
  permit: holder(db => db.semaphore('s', 2).acquire()),
  leadership: holder(db => db.election('e').campaign(''))
}

for (const [name, { open, fail, isAbortable }] of Object.entries(kinds)) {
  collectionTest(t, `a ${name} prints only a failure that nobody receives`, async (t, world) => {
    const printed = t.capture(console, 'error', () => {})
    for (const before of ['nothing', 'hear', 'end', 'close', ...(isAbortable ? ['abort'] : [])]) {
      const { db } = world.sim.client()
      const aborting = new AbortController()
      const handle = await open(db, aborting.signal)
      await world.sleep(1_000)
      if (before === 'hear') handle.hear()
      else if (before === 'end') await handle.end()
      else if (before === 'close') await db.close()
      else if (before === 'abort') aborting.abort()
      await fail(world, db)
      await world.sleep(15_000)
      await db.close()
      const errors = printed().map(({ args }) => /has failed:.*(decoded|refused|revoked)/.test(args.join()))
      t.strictSame(errors, before === 'nothing' ? [true] : [], `after ${before}`)
    }
  })
}

collectionTest(t, 'a watch prints nothing if its owner reacts a moment after the failure', async (t, world) => {
  const printed = t.capture(console, 'error', () => {})
  for (const reaction of ['next', 'ready', 'return', 'abort', 'close'] as const) {
    const { db } = world.sim.client()
    const aborting = new AbortController()
    const watch = db.watch({ signal: aborting.signal })
    refuseWatches(world, db)
    await world.sleep(500)
    if (reaction === 'abort') aborting.abort()
    else await errorOf(reaction === 'close' ? db.close() : watch[reaction]!())
    await world.sleep(2_000)
    t.equal(printed().length, 0, reaction)
  }
})
