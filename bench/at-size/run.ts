// The workload `at-size`: a large collection in each store, and what its load, its queries and a new index cost.
//
// The load and the queries run on one server, and are compared by CPU time. Builds run on three servers, because each
// of their steps is a commit. All stores run at the same time and take turns, so that they meet the same conditions.
import { type Spread, spreadOf } from '../testbed/spread.ts'
import type { ShowProgress, Testbed } from '../testbed/testbed.ts'
import { measureBuild, measureLoad, measureQuery, type Sample, settle } from './measure.ts'
import { ordersOf } from './orders.ts'
import { answersOf, queryNames } from './queries.ts'
import type { OrderStore, OrderStoreStarter } from './store.ts'

const buildNames = ['build', 'build-busy'] as const
export const rowNames = ['load', ...queryNames, ...buildNames] as const
export type RowName = (typeof rowNames)[number]

export interface AtSizeSettings {
  readonly records: number
  readonly rows: readonly RowName[]
  readonly rounds: number
  /** The other writes during `build-busy`. */
  readonly writesPerSecond: number
}

/** One figure of one store over all rounds. */
export interface AtSizeFigure {
  readonly row: RowName
  readonly measure: string
  readonly store: string
  readonly value: Spread
  /** stretto's value divided by that of this store, round by round; null for stretto itself. */
  readonly ratio: Spread | null
}

export interface AtSizeReport {
  readonly settings: AtSizeSettings
  readonly stores: Readonly<Record<string, string>>
  readonly figures: readonly AtSizeFigure[]
}

type Stores = ReadonlyMap<string, OrderStore>
/** The samples of each store in one row. */
type Samples = Map<string, Sample[]>

/** The first starter is that of stretto. */
export async function measureAtSize(
  testbed: Testbed,
  starters: ReadonlyMap<string, OrderStoreStarter>,
  settings: AtSizeSettings,
  progress: ShowProgress
): Promise<AtSizeReport> {
  const { records, rows, rounds, writesPerSecond } = settings
  const orders = ordersOf(records)
  const samples = new Map<RowName, Samples>(rows.map(row => [row, new Map()]))
  const descriptions: Record<string, string> = {}
  const show = (row: RowName, what: string): void => progress(Math.max(0, rows.indexOf(row)), rows.length, what)
  const record = (row: RowName, name: string, sample: Sample): void => {
    const ofRow = samples.get(row)
    ofRow?.set(name, [...(ofRow.get(name) ?? []), sample])
  }
  const withStores = async (servers: number, measure: (stores: Stores) => Promise<void>): Promise<void> => {
    const stores = new Map<string, OrderStore>()
    try {
      for (const [name, start] of starters) {
        show('load', `load of ${name} on ${servers === 1 ? 'one server' : `${servers} servers`}`)
        const store = await start(testbed, servers)
        stores.set(name, store)
        descriptions[name] = store.description
        const sample = await measureLoad(store, orders)
        if (servers === 1) record('load', name, sample)
      }
      await measure(stores)
    } finally {
      for (const store of stores.values()) await store.close()
    }
  }
  const queries = queryNames.filter(name => rows.includes(name))
  const measureQueries = async (stores: Stores): Promise<void> => {
    if (queries.length === 0) return
    const answers = answersOf(orders)
    for (const store of stores.values()) await store.prepareQueries().then(() => settle(store))
    for (const row of queries) {
      // Round 0 only warms up the code and the caches.
      for (let round = 0; round <= rounds; round++) {
        for (const [name, store] of stores) {
          const query = store.queries[row]
          if (query === undefined) continue
          show(row, row)
          const sample = await measureQuery(store, query, answers[row], round === 0)
          if (sample === null) throw new Error(`${name} has given a wrong answer to the query ${row}`)
          if (round > 0) record(row, name, sample)
        }
      }
    }
  }
  const builds = buildNames.filter(name => rows.includes(name))
  const measureBuilds = async (stores: Stores): Promise<void> => {
    for (let round = 1, number = 0; round <= rounds; round++) {
      for (const row of builds) {
        for (const [name, store] of stores) {
          show(row, row)
          record(row, name, await measureBuild(store, number++, row === 'build' ? 0 : writesPerSecond))
        }
      }
    }
  }
  if (builds.length < rows.length) await withStores(1, measureQueries)
  if (builds.length > 0) await withStores(3, measureBuilds)
  return { settings, stores: descriptions, figures: [...samples].flatMap(([row, ofRow]) => figuresOf(row, ofRow)) }
}

function figuresOf(row: RowName, samples: Samples): AtSizeFigure[] {
  const own = [...samples.values()][0]!
  return Object.keys(own[0]!).flatMap(measure =>
    [...samples].map(([store, rounds]) => {
      const values = rounds.map(sample => sample[measure]!)
      const ratio = rounds === own ? null : spreadOf(values.map((value, at) => own[at]![measure]! / value))
      return { row, measure, store, value: spreadOf(values), ratio }
    })
  )
}
