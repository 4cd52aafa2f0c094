// Measures the CPU time of writes with a declared index, with an index that the program keeps by hand, and with none.
//
//   npm run build && npx tsx bench/micro/indexed-writes.ts [turns, default 5] [directory of a built earlier release]
//
// Each figure comes from a new process that has a single node and its client. The ways to write take turns.
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { type Client, tupleKey } from '../../lib/client/client.ts'
import { ownCpuUs } from '../runner/host.ts'
import { loadBuiltEntry } from '../systems/packages.ts'
import { forEachId, printSpread, type Ticket, ticketOf } from './tickets.ts'

const warmUpCount = 15_000
const count = 40_000
const ownDirectory = fileURLToPath(new URL('../..', import.meta.url))

type Way = 'plain' | 'beside' | 'manual' | 'declared'
type Writer = Record<'insert' | 'change', (id: number) => Promise<unknown>>
type Costs = Record<keyof Writer, number>

const [first = '5', second, third] = process.argv.slice(2)
if (first === 'host') console.log(JSON.stringify(await measure(second as Way, third!)))
else compare(Number(first), second)

function compare(turns: number, released: string | undefined): void {
  const costsOf = (way: Way, directory = ownDirectory): Costs =>
    JSON.parse(
      execFileSync(process.execPath, [...process.execArgv, process.argv[1]!, 'host', way, directory], {
        encoding: 'utf8'
      })
    ) as Costs
  const rounds = Array.from({ length: turns }, () => ({
    baseline: costsOf('plain', released),
    plain: costsOf('plain'),
    beside: costsOf('beside'),
    manual: costsOf('manual'),
    declared: costsOf('declared')
  }))
  const baseline = released === undefined ? 'the same again' : 'the earlier release'
  for (const call of ['insert', 'change'] as const) {
    const ratios = (way: Way, other: Way | 'baseline'): number[] =>
      rounds.map(round => round[way][call] / round[other][call])
    printSpread(`${call} without an index / ${baseline}`, ratios('plain', 'baseline'))
    printSpread(`${call} beside 20 indexes of other keys / ${baseline}`, ratios('beside', 'baseline'))
    printSpread(`${call} with a declared index / by hand`, ratios('declared', 'manual'))
    printSpread(`${call} with a declared index / without an index`, ratios('declared', 'plain'))
  }
}

async function measure(way: Way, directory: string): Promise<Costs> {
  const { startStore } = loadBuiltEntry(directory, './node')
  const dataDir = mkdtempSync(join(tmpdir(), 'stretto-bench-'))
  const store = await startStore({ dataDir, listen: '127.0.0.1:0', thread: false, ballast: '0', timeout: '1m' })
  try {
    const writer = await writerOf(way, store.db, directory)
    const costOf = async (call: keyof Writer): Promise<number> => {
      await forEachId(0, warmUpCount, writer[call])
      const before = ownCpuUs()
      await forEachId(warmUpCount, count, writer[call])
      return (ownCpuUs() - before) / count
    }
    return { insert: await costOf('insert'), change: await costOf('change') }
  } finally {
    await store.stop()
    rmSync(dataDir, { recursive: true, force: true })
  }
}

async function writerOf(way: Way, db: Client, directory: string): Promise<Writer> {
  const declare = async (prefix: string) => {
    const { createCollection } = loadBuiltEntry(directory, './collection')
    const collection = createCollection(db, prefix, 'json', { indexes: { status: ['status', '-priority', 'id'] } })
    await collection.by.status.count({})
    return collection
  }
  if (way === 'manual') return manualWriter(db)
  if (way === 'beside') for (let at = 0; at < 20; at++) await declare(`${(16 + at).toString(36)}-records/`)
  const tickets = way === 'declared' ? await declare('tickets/') : db.sub('tickets/', 'json')
  return {
    insert: id => tickets.put(String(id), ticketOf(id)),
    change: id => tickets.update(String(id), old => ({ ...(old as Ticket), status: 'closed' }))
  }
}

function manualWriter(db: Client): Writer {
  const [tickets, byStatus] = [db.sub<Ticket>('tickets/', 'json'), db.sub('tickets-by-status/', 'utf8')]
  const indexKey = ({ status, priority, id }: Ticket) => tupleKey(status, { descending: priority }, id)
  const save = (id: number, isChange: boolean) =>
    db.transact(async tx => {
      const old = isChange ? (await tx.in(tickets).get(String(id)))!.value : null
      const ticket = old === null ? ticketOf(id) : { ...old, status: 'closed' }
      if (old !== null) tx.in(byStatus).delete(indexKey(old))
      tx.in(tickets).put(String(id), ticket)
      tx.in(byStatus).put(indexKey(ticket), String(id))
    })
  return { insert: id => save(id, false), change: id => save(id, true) }
}
