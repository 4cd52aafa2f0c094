// The bank of the workload `transfer` in PostgreSQL. A transfer is one prepared call of a stored function, so no lock
// is held during a round trip to the client. It locks the most contended row last, and the history needs no index.
import { openPool, type PostgresSettings } from '../../systems/postgres.ts'
import { type Bank, type BankRow, balanceTables } from './bank.ts'

export const bankSchema = `
  ${balanceTables.map(table => `create table ${table} (id int primary key, amount int not null);`).join('\n')}
  create table history (id int, account int, teller int, branch int, amount int, time timestamptz);
  create function transfer(number int, account int, teller int, branch int, change int, out balance int) as $$
  begin
    insert into history values (number, account, teller, branch, change, now());
    update accounts set amount = amount + change where id = account returning amount into balance;
    update tellers set amount = amount + change where id = teller;
    update branches set amount = amount + change where id = branch;
  end $$ language plpgsql`

/** Keeps what the option `history` keeps: each change with its previous value, to be found in order and by its row. */
export const auditSchema = `
  create table changes (number bigserial primary key, name name, id int, time timestamptz, previous jsonb);
  create index on changes (name, id, number);
  create function keep_change() returns trigger as $$
  begin
    insert into changes (name, id, time, previous) values (tg_table_name, new.id, now(), to_jsonb(old));
    return null;
  end $$ language plpgsql;
  ${[...balanceTables, 'history']
    .map(table => `create trigger keep after insert or update on ${table} for each row execute function keep_change();`)
    .join('\n')}`

export function postgresBank(settings: PostgresSettings): Bank {
  let pool = openPool(settings)
  return {
    async create({ table, from, to }) {
      await pool.query(`insert into ${table} select generate_series($1::int, $2::int - 1), 0`, [from, to])
      await pool.query(`vacuum analyze ${table}`)
    },
    async transfer({ id, account, teller, branch, amount }) {
      const text = 'select transfer($1, $2, $3, $4, $5) as amount'
      const values = [id, account, teller, branch, amount]
      return (await pool.query<BankRow>({ name: 'transfer', text, values })).rows[0]!.amount
    },
    async amounts({ table, from, to }) {
      const text = `select amount from ${table} where id >= $1 and id < $2 order by id`
      return (await pool.query<BankRow>(text, [from, to])).rows.map(({ amount }) => amount)
    },
    async setConnections(count) {
      await pool.end()
      pool = openPool(settings, { max: count })
      // The pool would otherwise log in during the measured time.
      for (const client of await Promise.all(Array.from({ length: count }, () => pool.connect()))) client.release()
    }
  }
}
