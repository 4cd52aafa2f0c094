// The program of jobs/memory-indexes.mjs. Its argument is a module with the machines of the guide.
import assert from 'node:assert/strict'
import { mkdtempSync } from 'node:fs'
import * as orama from '@orama/orama'
import { Index } from 'flexsearch'
import { defineMachine, inMemory, machineClient, table } from 'stretto/machine'
import { startNode } from 'stretto/node'

const { assignNearest, desk, dispatch } = await import(process.argv[2])
const log = { info() {}, warn() {}, error() {} }
const patient = { timeout: '1m' }
const upTo = count => Array.from({ length: count }, (_, at) => at)

async function withNode(machine, use, dataDir = mkdtempSync('data-')) {
  const node = await startNode({ id: 'n1', listen: '127.0.0.1:0', dataDir, ballast: '0', machine, log })
  await node.ready()
  const result = await use(machineClient(node))
  await node.stop()
  return result
}

// The first node adds the tickets as they arrive, and the second in the order of their keys. Both have the same pages.
const readPages = ({ query }) => Promise.all(upTo(10).map(page => query.search({ words: 'printer', skip: 20 * page }, patient)))
const tickets = mkdtempSync('data-')
const openTickets = async client => {
  await Promise.all(upTo(200).map(() => client.call.open({ title: 'the printer is jammed' })))
  return await readPages(client)
}
const pages = await withNode(desk, openTickets, tickets)
assert.equal(new Set(pages.flat().map(({ id }) => id)).size, 200)
assert.deepEqual(await withNode(desk, readPages, tickets), pages)

await withNode(dispatch, async client => {
  for (const x of [undefined, null, Number.NaN, '3']) await client.call.report({ id: `lost ${x}`, x, y: 0, isFree: true })
  for (const x of upTo(30)) await client.call.report({ id: `at ${x}`, x, y: 0, isFree: true })
  assert.equal(await assignNearest(client, { id: 'first', x: 3.2, y: 0 }), 'at 3')
  const couriers = await Promise.all(upTo(12).map(id => assignNearest(client, { id, x: 0, y: 0 })))
  const inReach = upTo(11).filter(x => x !== 3)
  assert.deepEqual(couriers.filter(Boolean).sort(), inReach.map(x => `at ${x}`).sort(), 'each courier has one order')
})

const rows = 10_000
let removals = 0
const words = inMemory({
  create: () => new Index(),
  entry: (text, id) => ({ id, text }),
  add: (index, { id, text }) => index.add(id, text),
  remove: (index, { id }) => index.remove(id) && removals++
})
const notes = defineMachine({
  state: { notes: table().indexed({ indexes: { words } }) },
  commands: {
    fill({ state }, from) {
      for (let id = from; id < from + 1_000; id++) state.notes.set(id, `note ${upTo(8).map(at => ((id * 7_919 + at * 104_729) % 50_021).toString(36)).join(' ')}`)
    },
    deleteHalf({ state }) {
      for (let id = 0; id < rows; id += 2) state.notes.delete(id)
    }
  },
  queries: { count: ({ state }) => state.notes.by.words.search('note', { limit: rows }).length }
})
await withNode(notes, async ({ call, query }) => {
  for (let from = 0; from < rows; from += 1_000) await call.fill(from, patient)
  assert.equal(await query.count(undefined, patient), rows)
  await call.deleteHalf(undefined, patient)
  assert.equal(await query.count(undefined, patient), rows / 2)
  assert.ok(removals < rows / 4, `a new build has replaced most removals, of which there were ${removals}`)
})

const vectors = inMemory({
  create: () => orama.create({ schema: { vector: 'vector[2]' } }),
  entry: (vector, id) => ({ id, vector }),
  add: (index, entry) => orama.insert(index, entry),
  remove: (index, { id }) => orama.remove(index, id)
})
const pictures = defineMachine({
  state: { pictures: table().indexed({ indexes: { vectors } }) },
  commands: { set: ({ state }, vector) => state.pictures.set('one', vector) },
  queries: {
    similar: ({ state }, options) =>
      orama.search(state.pictures.by.vectors, { mode: 'vector', vector: { property: 'vector', value: [1, 0] }, ...options }).hits[0].document
  }
})
await withNode(pictures, async ({ call, query }) => {
  await call.set([1, 0])
  await assert.rejects(query.similar({}), /includeVectors: true/)
  assert.deepEqual(await query.similar({ includeVectors: true }), { id: 'one', vector: [1, 0] })
})
