// The application of the workload `contention` with PostgreSQL. Its transactions lock the rows that they read, always
// in the same order, so they wait for each other and never run again.
import type * as Pg from 'pg'
import { openPool, type PostgresSettings } from '../../systems/postgres.ts'
import { type Application, counterCount, type Transaction } from './application.ts'

export const postgresSchema = `
  create table counters (turn int, number int, value int not null, primary key (turn, number));
  create table rows (id uuid primary key default gen_random_uuid(), turn int not null, ticket int not null);
  create index on rows (turn)`

const statements = {
  prepare: `insert into counters select $1, generate_series(0, ${counterCount - 1}), 0`,
  lock: 'select number, value from counters where turn = $1 and number = any($2) order by number for update',
  update: `update counters set value = ($3::int[])[array_position($2::int[], number)]
    where turn = $1 and number = any($2)`,
  count: 'select count(*)::int as value from rows where turn = $1',
  insert: 'insert into rows (turn, ticket) values ($1, $2)',
  counters: 'select value from counters where turn = $1 order by number',
  tickets: 'select ticket as value from rows where turn = $1'
}

interface Found {
  readonly number?: number
  readonly value: number
}

export function openPostgres(settings: PostgresSettings): Application {
  const pool = openPool(settings)
  const query = async (on: Pg.Pool | Pg.PoolClient, name: keyof typeof statements, ...values: unknown[]) =>
    (await on.query<Found>({ text: statements[name], values, ...(settings.prepares && { name }) })).rows
  const transactionOf = (client: Pg.PoolClient, turn: number): Transaction => ({
    async read(numbers) {
      const found = new Map((await query(client, 'lock', turn, numbers)).map(({ number, value }) => [number, value]))
      return numbers.map(number => found.get(number)!)
    },
    write: (numbers, values) => query(client, 'update', turn, numbers, values),
    async countRows() {
      // A count locks nothing, so the first counter stands for the parent row whose lock guards it.
      await query(client, 'lock', turn, [0])
      return (await query(client, 'count', turn))[0]!.value
    },
    insertRow: ticket => query(client, 'insert', turn, ticket)
  })
  return {
    isBesideLeader: () => settings.isBesidePrimary,
    async prepare(turn) {
      await query(pool, 'prepare', turn)
      // The planner would otherwise have no statistics in the first minute.
      await pool.query('analyze counters, rows')
    },
    async transact(turn, run) {
      const client = await pool.connect()
      try {
        await client.query('begin')
        await run(transactionOf(client, turn))
        await client.query('commit')
        client.release()
      } catch (error) {
        // Closing the connection frees the locks, for which the other callers wait.
        client.release(true)
        throw error
      }
    },
    readTotals: async turn => ({
      counters: (await query(pool, 'counters', turn)).map(({ value }) => value),
      tickets: (await query(pool, 'tickets', turn)).map(({ value }) => value)
    })
  }
}
