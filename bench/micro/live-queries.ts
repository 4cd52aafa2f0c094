// Measures the CPU time of a write under 1,000 live queries, relative to that under 1,000 watches of the same record.
// Those watches share one subscription, so distinct queries are also compared with reading their 1,000 pages again.
//
//   npx tsx bench/micro/live-queries.ts [turns, default 5]
//
// One process has the node and the client. Each query shows 20 records. Distinct queries differ in a bound that
// excludes no record, so that the client cannot share their work.
import { setMaxListeners } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createCollection } from '../../lib/collection/collection.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import { ownCpuUs } from '../runner/host.ts'
import { forEachId, printSpread, ticketOf } from './tickets.ts'

const turns = Number(process.argv[2] ?? 5)
const readers = 1_000
const [shownId, otherId] = [5, 500]

type Costs = Record<'an edit' | 'an edit that moves the record' | 'a write that is not shown', number>

const dataDir = mkdtempSync(join(tmpdir(), 'stretto-bench-'))
const store = await startStore({ dataDir, listen: '127.0.0.1:0', thread: false, ballast: '0', timeout: '1m' })
const tickets = createCollection(store.db, 'tickets/', 'json', { indexes: { status: ['status', 'priority'] } })
const save = (id: number, priority = id) => tickets.put(String(id), { ...ticketOf(id), priority })
const queryFrom = (lowest: number) => ({ where: { status: 'open' }, bounds: { priority: { gte: lowest } }, limit: 20 })
const live = (signal: AbortSignal, lowest: number) => tickets.by.status.live({ ...queryFrom(lowest), signal })
const readPages = () => Promise.all(Array.from({ length: readers }, (_, at) => tickets.by.status.page(queryFrom(-at))))
try {
  await forEachId(0, 1_000, id => save(id))
  const rounds: (Record<'watches' | 'equal' | 'distinct', Costs> & { pages: number })[] = []
  for (let turn = 0; turn <= turns; turn++) {
    rounds.push({
      pages: await costOf(10, () => save(shownId).then(readPages)),
      watches: await measure(signal => tickets.watch({ key: String(shownId), initial: true, signal })),
      equal: await measure(signal => live(signal, 0)),
      distinct: await measure((signal, at) => live(signal, -at))
    })
  }
  // The first round only warms up the process.
  for (const write of Object.keys(rounds.shift()!.watches) as (keyof Costs)[]) {
    for (const kind of ['equal', 'distinct'] as const)
      printSpread(
        `${write}, ${kind} queries / watches`,
        rounds.map(round => round[kind][write] / round.watches[write])
      )
    printSpread(
      `${write}, distinct queries / page reads`,
      rounds.map(round => round.distinct[write] / round.pages)
    )
  }
} finally {
  await store.stop()
  rmSync(dataDir, { recursive: true, force: true })
}

async function measure(open: (signal: AbortSignal, at: number) => AsyncIterable<unknown>): Promise<Costs> {
  const stop = new AbortController()
  setMaxListeners(0, stop.signal)
  const iterators = Array.from({ length: readers }, (_, at) => open(stop.signal, at)[Symbol.asyncIterator]())
  const received = (): Promise<unknown> => Promise.all(iterators.map(iterator => iterator.next()))
  await received()
  const costs = {
    'an edit': await costOf(40, () => save(shownId).then(received)),
    'a write that is not shown': await costOf(300, at => save(otherId, otherId + at)),
    'an edit that moves the record': await costOf(10, at => save(shownId, shownId + 3.5 * (at % 2)).then(received))
  }
  stop.abort()
  return costs
}

async function costOf(count: number, write: (at: number) => Promise<unknown>): Promise<number> {
  await write(0)
  const before = ownCpuUs()
  for (let at = 1; at <= count; at++) await write(at)
  return (ownCpuUs() - before) / count
}
