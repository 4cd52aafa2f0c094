// The quiet application with PostgreSQL, through a pool of the package `pg`.
import type * as Pg from 'pg'
import { openPool, type PostgresSettings } from '../../systems/postgres.ts'
import type { Application, Lot } from './application.ts'

export const postgresSchema = `
  create table lots (id text primary key, price int not null, doc jsonb not null);
  create index on lots (price desc, id);
  create table sessions (id text primary key, doc jsonb not null)`

const statements = {
  insert: `insert into lots select doc->>'id', (doc->>'price')::int, doc from jsonb_array_elements($1) doc`,
  get: 'select doc from lots where id = $1',
  put: 'insert into sessions values ($1, $2) on conflict (id) do update set doc = excluded.doc',
  lock: 'select doc from lots where id = $1 for update',
  update: 'update lots set price = $2, doc = $3 where id = $1',
  page: 'select doc from lots order by price desc, id limit $1'
}

export function openPostgres(settings: PostgresSettings): Application {
  const { isBesidePrimary, prepares } = settings
  const pool = openPool(settings)
  const run = async (on: Pg.Pool | Pg.PoolClient, name: keyof typeof statements, ...values: unknown[]) => {
    const { rows } = await on.query<{ doc: Lot }>({ text: statements[name], values, ...(prepares && { name }) })
    return rows.map(({ doc }) => doc)
  }
  return {
    isBesideLeader: async () => isBesidePrimary,
    async insert(lots) {
      await run(pool, 'insert', JSON.stringify(lots))
      // The planner would otherwise have no statistics in the first minute.
      await pool.query('analyze lots')
    },
    get: async id => (await run(pool, 'get', id))[0],
    put: (id, session) => run(pool, 'put', id, session),
    async transact(id, change) {
      const client = await pool.connect()
      try {
        await client.query('begin')
        const lot = change((await run(client, 'lock', id))[0]!)
        await run(client, 'update', id, lot.price, lot)
        await client.query('commit')
      } finally {
        client.release()
      }
    },
    page: limit => run(pool, 'page', limit)
  }
}
