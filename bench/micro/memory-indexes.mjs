// Measures the build of an index in memory and its cost for each command, beside the same calls of the library alone.
//
//   npm install --prefix /tmp/libraries minisearch@7 rbush@4 usearch@2 && npm run build
//   node --expose-gc --max-old-space-size=4096 bench/micro/memory-indexes.mjs /tmp/libraries [rows, default 100000]
//
// One process has the node and the client. All times are CPU time of the main thread, which only Linux reports.
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { defineMachine, inMemory, machineClient, table } from 'stretto/machine'
import { startNode } from 'stretto/node'

const require = createRequire(resolve(process.argv[2], 'package.json'))
const [MiniSearch, usearch] = [require('minisearch'), require('usearch')]
const { default: RBush } = await import(pathToFileURL(require.resolve('rbush')))
const rowCount = Number(process.argv[3] ?? 100_000)
const [editCount, callers] = [12_800, 64]

const libraries = {
  MiniSearch: {
    create: () => new MiniSearch({ fields: ['text'] }),
    entry: ({ text }, id) => ({ id, text }),
    add: (index, entry) => index.add(entry),
    remove: (index, entry) => index.remove(entry)
  },
  RBush: {
    create: () => new RBush(),
    entry: ({ x, y }, id) => ({ id, minX: x, minY: y, maxX: x, maxY: y }),
    add: (tree, entry) => tree.insert(entry),
    remove: (tree, entry) => tree.remove(entry)
  },
  USearch: {
    create: () => new usearch.Index({ dimensions: 16, metric: 'l2sq', connectivity: 8, expansion_add: 16 }),
    entry: ({ vector }, id) => ({ id: BigInt(id), vector: Float32Array.from(vector) }),
    add: (index, { id, vector }) => index.add(id, vector, 1),
    remove: (index, { id }) => index.remove(id)
  }
}

const cpuMs = () => Number(readFileSync('/proc/thread-self/schedstat', 'latin1').split(' ')[0]) / 1e6
const below = limit => Math.floor(Math.random() * limit)
const randomRow = () => ({
  text: Array.from({ length: 8 }, () => `w${below(1 + below(50_000)).toString(36)}`).join(' '),
  x: Math.random(),
  y: Math.random(),
  vector: Uint8Array.from({ length: 16 }, () => below(256))
})
const randomEdits = () => Array.from({ length: editCount }, () => [below(rowCount), randomRow()])

async function costOf(work) {
  globalThis.gc()
  const begunAt = cpuMs()
  await work()
  return cpuMs() - begunAt
}

const dataDir = mkdtempSync(join(tmpdir(), 'stretto-bench-'))

/** A second start in one process reloads the machine, and so builds its indexes. */
function start(indexes) {
  const machine = defineMachine({
    state: { rows: table().indexed({ indexes }) },
    commands: { set: ({ state }, rows) => rows.forEach(([id, row]) => state.rows.set(id, row)) },
    queries: { awaitIndex: ({ state }) => void state.rows.by?.own }
  })
  return startNode({ dataDir, listen: '127.0.0.1:0', ballast: '0', machine })
}

async function measureLibrary({ create, entry, add, remove }) {
  const index = create()
  const entries = Array.from({ length: rowCount }, (_, id) => entry(randomRow(), id))
  const buildMs = await costOf(() => entries.forEach(each => add(index, each)))
  const edits = randomEdits().map(([id, row]) => [id, entry(row, id)])
  const editsMs = await costOf(() => {
    for (const [id, next] of edits) {
      remove(index, entries[id])
      add(index, next)
      entries[id] = next
    }
  })
  return { buildMs, editUs: (1_000 * editsMs) / editCount }
}

async function measureNode(indexes) {
  const awaitIndex = () => query.awaitIndex(undefined, { timeout: '1h' })
  let [stallMs, last] = [0, null]
  const watch = setInterval(() => {
    const now = cpuMs()
    stallMs = Math.max(stallMs, now - (last ?? now))
    last = now
  }, 1)
  const buildMs = await costOf(() => start(indexes).then(awaitIndex))
  clearInterval(watch)
  const edits = randomEdits()
  const caller = async () => {
    while (edits.length > 0) await call.set([edits.pop()], { timeout: '1m' })
  }
  const editsMs = await costOf(() => Promise.all(Array.from({ length: callers }, caller)).then(awaitIndex))
  await start({})
  return { buildMs, stallMs, editUs: (1_000 * editsMs) / editCount }
}

const node = await start({})
const { call, query } = machineClient(node)
try {
  await node.ready()
  for (let first = 0; first < rowCount; first += 1_000) {
    const rows = Array.from({ length: 1_000 }, (_, at) => [first + at, randomRow()])
    await call.set(rows, { timeout: '1m' })
  }
  // The first round only warms up the process.
  await measureNode({})
  const plain = await measureNode({})
  console.log(`${rowCount} rows; a command without an index takes ${plain.editUs.toFixed(1)} µs`)
  for (const [name, functions] of Object.entries(libraries)) {
    const alone = await measureLibrary(functions)
    const { buildMs, stallMs, editUs } = await measureNode({ own: inMemory(functions) })
    const beside = (own, other) => `${own.toFixed(1)}, alone ${other.toFixed(1)} (${(own / other).toFixed(2)}×)`
    console.log(`${name}: build in ms ${beside(buildMs, alone.buildMs)}; longest stall ${stallMs.toFixed(0)} ms`)
    console.log(`${name}: µs more for each command ${beside(editUs - plain.editUs, alone.editUs)}`)
  }
} finally {
  await node.stop()
  rmSync(dataDir, { recursive: true, force: true })
}
