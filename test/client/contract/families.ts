// The data on which the calls of the table work: plain keys, the records of collections, jobs, and a defined machine.
import * as v from 'valibot'
import { cmp, op } from '../../../lib/client/client.ts'
import { Client } from '../../../lib/client/kv-client.ts'
import { MachineClient } from '../../../lib/client/machine-client.ts'
import type { ClientParts } from '../../../lib/client/session-client.ts'
import { createCollection } from '../../../lib/collection/collection.ts'
import { defineMachine, type MachineDefinition, machineClient, table } from '../../../lib/machine/machine.ts'
import { createQueue } from '../../../lib/queue/queue.ts'
import type { Testbed } from '../../tools/scoreboard/testbed/testbed.ts'

export type Connection = Client | MachineClient

/** What the nodes run, and how a client reaches it. */
export interface Service<Db extends Connection = Connection> {
  /** Null for the key-value store. */
  readonly machine: MachineDefinition | null
  connect(parts: ClientParts, endpoints: readonly string[], options: { readonly timeout: number }): Db
  /** Writes a key that no call of the table uses. */
  writeOther(db: Db, key: string, value: string): Promise<unknown>
}

/** The calls of a family share their kind of data. Each trial gets a copy of it, under a prefix of its own. */
export interface Family<Db extends Connection = Connection, Handles = unknown, Filled = unknown> {
  readonly service: Service<Db>
  open(db: Db, prefix: string): Handles
  /** Does what an application does once, at its start. */
  warmUp?(handles: Handles): Promise<unknown>
  /** Stores the data with which a trial begins. */
  fill(handles: Handles, testbed: Testbed): Promise<Filled>
  /** Reads all that a call of the family can change. */
  state(handles: Handles): Promise<unknown>
  /** Writes that change what the calls of the family find. Each is sent in the tick in which it is called. */
  earlierWrites(handles: Handles, filled: Filled): Readonly<Record<string, () => Promise<unknown>>>
}

/** Infers the types of a family. */
function family<Db extends Connection, Handles, Filled>(members: Family<Db, Handles, Filled>) {
  return members
}

export const store: Service<Client> = {
  machine: null,
  connect: (parts, endpoints, options) => new Client<string>(parts, endpoints, options),
  writeOther: (db, key, value) => db.put(`other/${key}`, value)
}

export const keys = family({
  service: store,
  open: (db, prefix) => ({
    db,
    prefix,
    numbers: db.sub<number>(prefix, 'json'),
    texts: db.sub(prefix, 'utf8'),
    checked: db.sub(prefix, v.number()),
    flat: createCollection(db, prefix, 'json', { nested: false })
  }),
  async fill({ numbers }) {
    await Promise.all([numbers.put('k', 5, { ttl: '1h' }), numbers.put('l', 6)])
    return { leaseId: (await numbers.get('k'))!.leaseId }
  },
  async state({ db, prefix, texts }) {
    const ttlOf = async (leaseId: number) => leaseId && (await db.leases.ttl(leaseId))?.ttl
    const entries = await texts.range().toArray()
    const kinds = ['lock', 'semaphore', 'election'] as const
    return Promise.all([
      Promise.all(entries.map(async ({ key, value, leaseId }) => [key, value, await ttlOf(leaseId)])),
      Promise.all(kinds.map(async kind => (await texts.holders(kind, 'x')).length)),
      db.quotas.list().then(quotas => quotas.find(quota => quota.prefix === prefix)?.maxKeys)
    ])
  },
  earlierWrites: ({ db, numbers }, { leaseId }) => ({
    'a put': () => numbers.put('k', 7, { ttl: '3h' }),
    'a delete': () => numbers.delete('k'),
    'an increment': () => numbers.increment('k'),
    'a put in a nested txn': () =>
      numbers
        .txn()
        .then(op.txn({ if: [cmp('none').exists()], else: [op.put('k', 9, { ttl: '3h' })] }))
        .commit(),
    'a deleteRange': () => numbers.deleteRange({ prefix: 'k' }),
    'a deleteRange in a txn': () =>
      numbers
        .txn()
        .then(op.deleteRange({ from: 'a', to: 'l' }))
        .commit(),
    'a revocation': () => db.leases.revoke(leaseId)
  })
})

const ticket = v.object({
  code: v.string(),
  status: v.string(),
  cost: v.number(),
  isUrgent: v.optional(v.boolean(), false)
})

export const records = family({
  service: store,
  open: (db, prefix) => ({
    texts: db.sub(prefix, 'utf8'),
    tickets: createCollection(db, `${prefix}tickets/`, ticket, {
      pattern: 'trials/*/tickets/',
      indexes: { status: ['status', 'cost'] },
      unique: { code: ['code'] }
    }),
    notes: createCollection(db, `${prefix}notes/`, 'json', {
      pattern: 'trials/*/notes/',
      indexes: { ticket: ['ticket'] }
    })
  }),
  warmUp: ({ tickets, notes }) => Promise.all([tickets.ready(), notes.ready()]),
  // The first ticket lacks a default, so that `rewrite` has work to do.
  fill: ({ texts }) =>
    Promise.all([
      texts.put('tickets/k', '{"code":"a","status":"open","cost":1}'),
      texts.put('tickets/l', '{"code":"b","status":"open","cost":2,"isUrgent":true}'),
      texts.put('notes/1', '{"ticket":"k"}')
    ]),
  state: async ({ texts }) => (await texts.range().toArray()).map(({ key, value }) => [key, value]),
  earlierWrites: ({ tickets, notes }) => ({
    'a put': () => tickets.put('k', { code: 'z', status: 'done', cost: 4 }),
    'a delete': () => tickets.delete('k'),
    'a put of a dependant': () => notes.put('2', { ticket: 'k' })
  })
})

export const jobs = family({
  service: store,
  open(db, prefix) {
    const queue = createQueue<number>(db.namespace(prefix), 'q')
    return { queue, group: queue.group('g'), numbers: db.sub<number>(prefix, 'json') }
  },
  fill: ({ queue }) =>
    Promise.all([
      queue.add(1, { id: 'waiting', group: 'g' }),
      queue.add(2, { id: 'delayed', delay: '1h' }),
      queue.schedule('scheduled', 3, { every: '1h', delay: '1h' })
    ]),
  state: ({ queue, group, numbers }) =>
    Promise.all([
      queue.stats(),
      group.stats(),
      numbers.get('k'),
      ...['waiting', 'delayed', 'scheduled', 'dead', 'new'].map(id => queue.get(id))
    ]),
  earlierWrites: ({ queue }) => ({
    'a new job': () => queue.add(7, { id: 'new', group: 'g' }),
    'a new delayed job': () => queue.add(8, { id: 'new', delay: '1h' })
  })
})

export const jobsWithDeadOne: typeof jobs = {
  ...jobs,
  async fill(handles, testbed) {
    const { queue } = handles
    await queue.add(0, { id: 'dead', group: 'g' })
    const worker = queue.work(() => Promise.reject(new Error('broken')), { attempts: 1, onError: () => {} })
    while ((await queue.counts()).dead === 0) await testbed.sleep(5)
    await worker.stop()
    return jobs.fill(handles, testbed)
  }
}

const machine = defineMachine({
  history: '1h',
  state: { numbers: table<number>(), others: table<string>() },
  commands: {
    set: ({ state }, [key, value]: readonly [string, number]) => state.numbers.set(key, value),
    setOther: ({ state }, [key, value]: readonly [string, string]) => state.others.set(key, value),
    double({ state }, key: string) {
      state.numbers.set(key, 2 * state.numbers.get(key)!)
      return state.numbers.get(key)
    }
  },
  queries: { get: ({ state }, key: string) => state.numbers.get(key) }
})

export const definedMachine: Service<MachineClient> = {
  machine,
  connect: (parts, endpoints, options) => new MachineClient(parts, endpoints, options),
  writeOther: (db, key, value) => machineClient<typeof machine>(db).call.setOther([key, value])
}

export const rules = family({
  service: definedMachine,
  open: (db, key) => ({ key, ...machineClient<typeof machine>(db) }),
  fill: ({ call, key }) => call.set([key, 5]),
  state: ({ query, key }) => query.get(key),
  earlierWrites: ({ call, key }) => ({ 'a command': () => call.set([key, 7]) })
})
