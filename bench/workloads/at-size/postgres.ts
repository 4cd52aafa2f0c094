// The orders of the workload `at-size` in PostgreSQL, with typed columns and default settings, but no parallel workers.
import type * as Pg from 'pg'
import type { Starter } from '../../runner/workload.ts'
import { openPool, postgresStarter } from '../../systems/postgres.ts'
import { batchesOf } from './orders.ts'
import { countedBefore, followedCustomers, type OrderPage, pageLength, pageOffset, searchedTags } from './queries.ts'
import type { OrderStore } from './store.ts'

const schema = `
  create table orders (id text primary key, code text unique, status text, customer text, created bigint, total int,
    city text, tags text[], items jsonb, note text);
  create index on orders (status, created desc);
  create index on orders (customer, created desc);
  create table other (id int primary key, value text)`
const upsert = `insert into other values ($1, repeat('x', 160)) on conflict (id) do update set value = excluded.value`
const paid = `from orders where status = 'paid'`
const newest = `order by created desc limit ${pageLength}`

/** @throws UsageError if PostgreSQL or its client is not installed */
export function postgresOrdersStarter(servers: number): Starter<OrderStore> {
  const start = postgresStarter(schema, { prepares: false, servers })
  return async (testbed, zones) => {
    const { description, serverPids, settings } = await start(testbed, zones)
    const options = '-c max_parallel_workers_per_gather=0 -c max_parallel_maintenance_workers=0'
    const pool = openPool(settings.at(-1)!, { options })
    // The connection ends with the server. A query reports its own error.
    const db = (await pool.connect()).on('error', () => {})
    return { description, serverPids, ...callsOf(db, pool) }
  }
}

function callsOf(db: Pg.PoolClient, writers: Pg.Pool): Omit<OrderStore, 'description' | 'serverPids'> {
  const number = async (text: string, ...values: unknown[]): Promise<number> =>
    Number((await db.query<[string]>({ text, values, rowMode: 'array' })).rows[0]![0])
  const ids = async (text: string, ...values: unknown[]): Promise<string[]> =>
    (await db.query<{ id: string }>(text, values)).rows.map(({ id }) => id)
  const withTotal = async (condition: string, values: readonly string[]): Promise<OrderPage> => ({
    ids: await ids(`select * from orders where ${condition} ${newest}`, values),
    total: await number(`select count(*) from orders where ${condition}`, values)
  })
  const write = async (at: number): Promise<void> => void (await writers.query(upsert, [at % 100]))
  return {
    write,
    async load(orders) {
      const insert = 'insert into orders select * from json_populate_recordset(null::orders, $1)'
      for (const batch of batchesOf(orders)) await db.query(insert, [JSON.stringify(batch)])
      await db.query('vacuum analyze orders')
      await db.query('checkpoint')
    },
    async prepareQueries() {
      await db.query('create index on orders using gin (tags); create index on orders (status, total); analyze orders')
    },
    build: async () => void (await db.query('create index concurrently on orders (status, total)')),
    queries: {
      count: () => number(`select count(*) ${paid}`),
      async 'count-past'() {
        await db.query(`begin isolation level repeatable read; select * ${paid} order by created desc limit 1`)
        await write(0)
        const count = await number(`select count(*) ${paid}`)
        await db.query('commit')
        return count
      },
      'count-all': () => number('select count(*) from orders'),
      async 'count-and-write'() {
        await db.query('begin isolation level serializable')
        const count = await number(`select count(*) ${paid} and created < $1`, countedBefore)
        await db.query(upsert, [0])
        await db.query('commit')
        return count
      },
      page: async () => ({ ids: await ids(`select * ${paid} ${newest}`) }),
      feed: () => withTotal('customer = any($1)', followedCustomers),
      offset: async () => ({ ids: await ids(`select * ${paid} ${newest} offset ${pageOffset}`) }),
      search: () => withTotal('tags @> $1', searchedTags),
      sum: () => number(`select sum(total) ${paid}`)
    }
  }
}
