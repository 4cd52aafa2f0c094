// The application of the workload `contention` with an embedded node of stretto, and its rows in a collection.
import { randomUUID } from 'node:crypto'
import { type EmbeddedSettings, embedStore } from '../../systems/embedded.ts'
import { type Application, counterCount, numbersBelow } from './application.ts'

interface Row {
  readonly turn: number
  readonly ticket: number
}

/** Only the calls that are not measured get more than the default time. */
const patient = { timeout: '60s' } as const

export async function openStretto(settings: EmbeddedSettings): Promise<Application> {
  const { store, createCollection } = await embedStore(settings)
  const counters = store.db.sub<{ readonly count: number }>('counters/', 'json')
  const rows = createCollection<Row>(store.db, 'rows/', 'json', { indexes: { turn: ['turn'] } })
  const byTurn = rows.by['turn']!
  // A query waits until the index is ready.
  await byTurn.count(patient)
  return {
    isBesideLeader: () => store.status().role === 'leader',
    prepare: turn =>
      counters.transact(tx => {
        for (const number of numbersBelow(counterCount)) tx.put(keyOf(turn, number), { count: 0 })
      }, patient),
    transact: (turn, run) =>
      store.db.transact(tx =>
        run({
          async read(numbers) {
            const entries = await tx.in(counters).getMany(numbers.map(number => keyOf(turn, number)))
            return entries.map(entry => entry!.value.count)
          },
          async write(numbers, values) {
            for (const [at, number] of numbers.entries())
              tx.in(counters).put(keyOf(turn, number), { count: values[at]! })
          },
          countRows: () => tx.in(byTurn).count({ where: { turn } }),
          insertRow: async ticket => tx.in(rows).put(`${turn}/${randomUUID()}`, { turn, ticket })
        })
      ),
    async readTotals(turn) {
      const range = { prefix: `${turn}/`, ...patient }
      return {
        counters: (await counters.range(range).toArray()).map(({ value }) => value.count),
        tickets: (await rows.range(range).toArray()).map(({ value }) => value.ticket)
      }
    }
  }
}

/** The keys of a turn sort as their numbers do. */
function keyOf(turn: number, counter: number): string {
  return `${turn}/${String(counter).padStart(String(counterCount).length, '0')}`
}
