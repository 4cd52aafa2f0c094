// Every kind of call that a client offers, to compare releases. Leaves keys of all kinds and their history.
import { setTimeout as sleep } from 'node:timers/promises'
import type * as Package from 'stretto'
import type { Client } from 'stretto'

interface CalledClient {
  /** The result or the error of each call, by a name for it. */
  readonly results: Readonly<Record<string, unknown>>
  /** Where the history begins since the last compaction. */
  readonly firstRevision: number
}

type Calls = Readonly<Record<string, () => unknown>>

const callMsMax = 90_000

/** Of leases and locks that outlast a test. */
const ttl = '1h'

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString()

/** Makes all calls one after the other, so that equal programs give equal results. */
export async function callEverything(released: typeof Package, endpoints: readonly string[]): Promise<CalledClient> {
  const db = released.connect(endpoints, { timeout: '60s', name: 'calls' })
  const binary = released.connect(endpoints, { timeout: '60s', valueEncoding: 'bytes' })
  const results: Record<string, unknown> = {}
  const groups = [writes, transactions, history, reads, watches, leases, locks, errors, administration]
  try {
    for (const group of groups) {
      for (const [name, call] of Object.entries(group(released, db, binary))) {
        results[name] = await Promise.race([resultOf(call), overdue(name)])
      }
    }
  } finally {
    await Promise.race([Promise.all([db.close(), binary.close()]), overdue('close')])
  }
  const { revision: firstRevision } = results['put before the compaction'] as { readonly revision: number }
  return { results, firstRevision }
}

/** Rejects late: watches, locks and elections have no deadline of their own. */
async function overdue(name: string): Promise<never> {
  await sleep(callMsMax, undefined, { ref: false })
  throw new Error(`no result of the call '${name}' after ${callMsMax} ms`)
}

async function resultOf(call: () => unknown): Promise<unknown> {
  try {
    return await call()
  } catch (error) {
    const { name, code, fate, retryable, current } = error as Package.StrettoError
    return { name, code, fate, retryable, ...(current === undefined ? {} : { current }) }
  }
}

async function listOf<Item>(items: AsyncIterable<Item>, count = Infinity): Promise<Item[]> {
  const list: Item[] = []
  for await (const item of items) if (list.push(item) >= count) break
  return list
}

function writes(_: typeof Package, db: Client, binary: Client<Uint8Array>): Calls {
  const many = (count: number, value: string) =>
    Promise.all(Array.from({ length: count }, (_, at) => db.put(`many/${at}`, `${value} ${at}`)))
  return {
    'put an empty value': () => db.put('empty', ''),
    'put each byte': () =>
      binary.put(
        'bytes',
        Uint8Array.from({ length: 256 }, (_, byte) => byte)
      ),
    'put a mebibyte': () => binary.put('mebibyte', new Uint8Array(1_048_576).fill(7)),
    'put a key that is no text': () => db.put(Uint8Array.of(0xff, 0, 0xfe), 'value'),
    'put in another encoding': () => db.sub('json/', 'json').put('key', { list: [1, null, 'text'] }),
    'put in a namespace': () => db.namespace('namespace/').put('key', 'value', { explain: false }),
    'put many': async () => (await many(2000, 'first')).length,
    'put many again': async () => (await many(1000, 'second')).length,
    'put a first version': () => db.put('versions', '1', { ifAbsent: true, notAfter: '1m' }),
    'put a second version': () => db.put('versions', '2', { previous: true }),
    delete: () => db.delete('versions', { previous: true }),
    'put after the deletion': () => db.put('versions', '3', { ifRevision: 0 }),
    'delete a range': () => db.deleteRange({ prefix: 'many/1' }),
    'delete in pages': () => db.deleteRange({ from: 'many/2', to: 'many/3' }, { atomic: false }),
    increment: () => db.increment('counter', 7),
    min: () => db.min('counter', 5),
    max: () => db.max('counter', 9),
    append: () => db.append('versions', ' and more'),
    update: () => db.update('versions', value => `${value}, updated`)
  }
}

function transactions({ cmp, op }: typeof Package, db: Client): Calls {
  // oxlint-disable-next-line unicorn/no-thenable -- never awaited: a list by name
  const inner = { if: [cmp('counter').exists()], then: [op.append('nested', 'written')], else: [] }
  return {
    'a transaction that holds': () =>
      db
        .txn()
        .if(cmp('counter').value.eq('9'), cmp('absent').absent(), cmp({ prefix: 'json/' }).version.lt(2))
        .then(op.put('txn', 'written', { previous: true }), op.add('counter', 2))
        .then(op.min('low', 10), op.max('high', 3))
        .then(op.get('txn'), op.getRange({ prefix: 'json/', keysOnly: true }))
        .then(op.count({ prefix: 'many/' }), op.delete('empty'))
        .then(op.deleteRange({ prefix: 'many/3' }), op.txn(inner))
        .commit(),
    'a transaction that does not hold': () =>
      db.txn().if(cmp('txn').createRevision.gt(1e9)).then(op.delete('txn')).else(op.get('txn')).commit(),
    transact: () =>
      db.transact(async tx => {
        tx.put('transact', (await tx.get('counter'))!.value)
        tx.delete('nested')
        return (await tx.range({ prefix: 'json/' })).length
      })
  }
}

function history(_: typeof Package, db: Client): Calls {
  let revision = 0
  return {
    'compact for the first time': async () => db.cluster.compact((await db.put('past', 'first')).revision),
    'put before the compaction': async () => {
      const result = await db.put('past', 'before')
      revision = result.revision
      return result
    },
    'put after the compaction': () => db.put('past', 'after'),
    compact: () => db.cluster.compact(revision),
    'get from the past': () => db.get('past', { atRevision: revision }),
    'get what is compacted': () => db.get('past', { atRevision: revision - 1 }),
    'get from the future': () => db.get('past', { atRevision: 1e9 }),
    'compact again': () => db.cluster.compact(revision - 1)
  }
}

function reads(_: typeof Package, db: Client, binary: Client<Uint8Array>): Calls {
  return {
    get: () => db.get('versions'),
    'get what is absent': () => db.get('absent'),
    'get bytes': async () => text((await binary.get('bytes'))!.value),
    'get a key that is no text': () => db.get(Uint8Array.of(0xff, 0, 0xfe)),
    'get with all options': () => db.get('txn', { consistency: 'session', minRevision: 1, explain: true }),
    'get what may be stale': () => db.get('txn', { consistency: 'stale', maxStaleness: '1m' }),
    read: () => db.read('versions', { consistency: 'lease' }),
    'get several': () => db.getMany(['txn', 'absent', 'transact']),
    count: () => db.count({ prefix: 'many/' }),
    range: () => listOf(db.range({ prefix: 'many/', limit: 3, reverse: true })),
    'range of keys': () => listOf(db.range({ from: 'm', to: 'n', limit: 3, keysOnly: true }))
  }
}

function watches(_: typeof Package, db: Client): Calls {
  return {
    'watch from a revision': async () => {
      const { revision } = await db.put('watched/a', '1')
      await db.put('watched/a', '2')
      await db.delete('watched/a')
      return listOf(db.watch({ prefix: 'watched/', fromRevision: revision, previous: true }), 3)
    },
    'watch from the present state': () =>
      listOf(db.watch({ prefix: 'json/', initial: true, progress: '1ms', filter: ['put'] }), 2),
    'watch what is compacted': () => listOf(db.watch({ key: 'past', fromRevision: 1, lost: 'throw' })),
    mirror: async () => {
      const mirror = await db.mirror({ prefix: 'json/' })
      await mirror.close()
      return [...mirror]
    }
  }
}

function leases(_: typeof Package, db: Client): Calls {
  let id = 0
  return {
    'grant a lease': async () => {
      const lease = await db.lease({ ttl })
      id = lease.id
      return { ttl: lease.ttl, isLost: lease.lost.aborted }
    },
    'put with a lease': () => db.put('leased/a', 'a', { lease: id }),
    'put with a ttl': () => db.put('leased/b', 'b', { ttl }),
    'renew a lease': () => db.leases.renew(id),
    'look at a lease': () => db.leases.ttl(id, { keys: true }),
    'list leases': () => listOf(db.leases.list()),
    'revoke a lease': async () => db.leases.revoke(await db.lease({ ttl })),
    'renew no lease': () => db.leases.renew(1)
  }
}

function locks(_: typeof Package, db: Client): Calls {
  const held = ({ key, signal }: Package.Lock) => ({ key: text(key).split('\0'), isLost: signal.aborted })
  return {
    'hold and release a lock': async () => {
      const lock = await db.lock('released', { ttl, wait: 0 })
      const { previous } = await db.put('fenced', '1', { fencing: lock, previous: true })
      await lock.release()
      return [previous, await resultOf(() => db.put('fenced', '2', { fencing: lock }))]
    },
    lock: async () => held(await db.lock('job', { ttl })).isLost,
    'lock what is held': () => db.lock('job', { wait: 0 }),
    'acquire a permit': async () => held(await db.semaphore('pool', 1).acquire({ ttl })).isLost,
    'acquire what is taken': () => db.semaphore('pool', 1).acquire({ wait: '10ms' }),
    campaign: async () => held(await db.election('office').campaign('candidate', { ttl })).isLost,
    'the leader of an election': () => db.election('office').leader(),
    'observe an election': () => listOf(db.election('office').observe(), 1)
  }
}

function errors(_: typeof Package, db: Client): Calls {
  return {
    'a condition that fails': () => db.put('txn', '', { ifRevision: 1 }),
    'a value that is too large': () => db.put('txn', 'x'.repeat(1_048_577)),
    'an option that is unknown': () => db.put('txn', '', { unknown: 1 } as object),
    'a counter that is no number': () => db.increment('versions'),
    'a read that comes too late': () => db.get('txn', { minRevision: 1e9, timeout: '300ms' }),
    'the outcome of a write that is unknown': () => db.resolve('0')
  }
}

function administration(_: typeof Package, db: Client): Calls {
  return {
    members: () => db.cluster.members(),
    // A later release has a later version, and its nodes may support one that rises only on demand.
    'machine versions': async () => {
      const { inForce, voters } = await db.cluster.machineVersions()
      return { inForce: inForce >= 2, voters: voters.map(({ id, max }) => ({ id, supports: max! >= inForce })) }
    },
    plan: () => db.cluster.plan({ add: 'n9', address: '127.0.0.1:1' }),
    'transfer leadership to nobody': () => db.cluster.transferLeader('n9'),
    'promote no member': () => db.cluster.promote('n9')
  }
}
