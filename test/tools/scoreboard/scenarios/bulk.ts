// Reads of several megabytes: on a thin link, where they must leave room for small calls, and on a fast, far one.
import { strictEqual } from 'node:assert'
import type { Client } from '../../../../lib/client/kv-client.ts'
import { createCollection, jsonOf } from '../../../../lib/collection/collection.ts'
import { achieved, cost, duration, incidents, type Scenario, type Scenarios } from '../scenario.ts'
import { concurrently, Load } from '../testbed/load.ts'
import { farMs } from '../testbed/regions.ts'
import { onStore, type Testbed } from '../testbed/testbed.ts'

/** Reads the records of one part, or all of them, and resolves with their number. */
type Read = (db: Client, part?: number) => Promise<number>

const parts = 32
const records = 256
const recordBytes = 16_000
const bytesPerMsOfMbit = 125
const thinLink = { nodes: 'A', roundTripMs: 100, bytesPerMs: 3 * bytesPerMsOfMbit }
const fastLink = { nodes: 'A', roundTripMs: farMs, bytesPerMs: 1_000 * bytesPerMsOfMbit }

const notesOf = (db: Client) =>
  createCollection(db, 'notes/', jsonOf<{ part: number }>(), { indexes: { part: ['part'] } })
const prefixOf = (part?: number): string => (part === undefined ? 'notes/' : `notes/${part}/`)

const range: Read = async (db, part) => (await db.range({ prefix: prefixOf(part) }).toArray()).length
const mirror: Read = async (db, part) => (await db.mirror({ prefix: prefixOf(part) })).size
const indexRange: Read = async (db, part) =>
  (
    await notesOf(db)
      .by.part.range(part === undefined ? {} : { where: { part } })
      .toArray()
  ).length

export const bulk: Scenarios = {
  'bulk-gets-of-50-kB': getsOfOneTick(150, 50_000),
  'bulk-gets-of-250-kB': getsOfOneTick(30, 250_000),
  'bulk-ranges-thin': onThinLink(range),
  'bulk-mirrors-thin': onThinLink(mirror),
  'bulk-index-ranges-thin': onThinLink(indexRange),
  'bulk-ranges-fast': onFastLink(range),
  'bulk-mirrors-fast': onFastLink(mirror),
  'bulk-index-ranges-fast': onFastLink(indexRange),
  'bulk-range-beside-short-ranges': onStore(fastLink, async testbed => {
    await fill(testbed)
    const db = await testbed.connect('B')
    new Load(testbed).callers(parts, () => db.range({ prefix: 'empty/' }).toArray())
    return { 'round trips': cost((await testbed.timed(() => range(db))) / farMs) }
  }),
  'bulk-rush-of-ranges': onStore(thinLink, async testbed => {
    const db = await testbed.connect('B')
    await db.put('page', 'x'.repeat(20_000))
    const rush = await new Load(testbed).arrivals(55, 12_000, () => db.range({ prefix: 'page' }).toArray())
    return {
      'ranges a second': achieved((1_000 * rush.served.length) / rush.elapsedMs, thinLink.bytesPerMs / 20),
      'longest wait, ms': duration(rush.waitMs(1))
    }
  }),
  'bulk-range-beside-64-large-ones': onStore(thinLink, async testbed => {
    const db = await testbed.connect('B')
    await concurrently(2, at => db.put(`pages/${at}`, 'x'.repeat(100_000)))
    const [early, late] = [new Load(testbed), new Load(testbed)]
    const read = () => db.range({ prefix: 'pages/' }).toArray()
    await Promise.all([concurrently(100, () => early.make(read)), late.arrivals(0.2, 40_000, read)])
    return {
      'failures of 100 concurrent ranges': incidents(early.errors.length, 0),
      'failures of 8 later ranges': incidents(late.errors.length, 0)
    }
  }),
  'bulk-range-beside-idle-loops': onStore({ nodes: 'A', roundTripMs: 20 }, async testbed => {
    await fill(testbed, 100)
    const measure = async (mbit: number) => {
      testbed.change({ bytesPerMs: mbit * bytesPerMsOfMbit })
      const db = await testbed.connect('B')
      await concurrently(64, () => db.range({ prefix: prefixOf() }).next())
      const ms = await testbed.timed(() => db.range({ prefix: 'empty/' }).toArray())
      await db.close()
      return { [`${mbit} Mbit/s: short range, ms`]: duration(ms) }
    }
    return { ...(await measure(20)), ...(await measure(10_000)) }
  })
}

async function fill(testbed: Testbed, count = records): Promise<void> {
  const db = await testbed.connect()
  const text = 'x'.repeat(recordBytes)
  await notesOf(db).ready()
  await concurrently(count, at => db.put(prefixOf(at % parts) + at, JSON.stringify({ part: at % parts, text })))
  await db.close()
}

/** Reads all records, with one call or with one for each part. */
async function readAll(testbed: Testbed, db: Client, read: Read, calls: number): Promise<Load> {
  const load = new Load(testbed)
  await concurrently(calls, part =>
    load.make(async () => strictEqual(await read(db, calls === 1 ? undefined : part), records / calls))
  )
  return load
}

/** The link needs six seconds for the answers to all callers, which is more than their timeout. */
function getsOfOneTick(callers: number, bytes: number): Scenario {
  const bytesPerMs = 10 * bytesPerMsOfMbit
  return onStore({ nodes: 'A', roundTripMs: 100, bytesPerMs }, async testbed => {
    const db = await testbed.connect('B')
    await db.put('large', 'x'.repeat(bytes))
    await db.get('small')
    const gets = await new Load(testbed).callers(callers, () => db.get('large')).stop(20_000)
    return { 'gets a second': achieved((1_000 * gets.served.length) / gets.elapsedMs, (1_000 * bytesPerMs) / bytes) }
  })
}

function onThinLink(read: Read): Scenario {
  const { bytesPerMs } = thinLink
  return onStore(thinLink, async testbed => {
    const measure = async (calls: number) => {
      const db = await testbed.connect('B')
      const gets = new Load(testbed).callers(1, () => db.get('small'), 100)
      const { elapsedMs, errors } = await readAll(testbed, db, read, calls)
      await gets.stop()
      return {
        [`${calls} at a time: all records, ms`]: duration(elapsedMs, (records * recordBytes) / bytesPerMs),
        [`${calls} at a time: longest small get, ms`]: duration(gets.waitMs(1)),
        [`${calls} at a time: failures`]: incidents(errors.length + gets.errors.length, 0)
      }
    }
    await fill(testbed)
    return { ...(await measure(1)), ...(await measure(parts)) }
  })
}

/** The simulated link has its full rate immediately, whereas TCP's slow start takes nine round trips for this data. */
function onFastLink(read: Read): Scenario {
  return onStore(fastLink, async testbed => {
    const measure = async (calls: number) => {
      const db = await testbed.connect('B')
      const roundTrips = async () => cost((await readAll(testbed, db, read, calls)).elapsedMs / farMs)
      return {
        [`${calls} at a time: round trips of a new client`]: await roundTrips(),
        [`${calls} at a time: round trips afterwards`]: await roundTrips()
      }
    }
    await fill(testbed)
    return { ...(await measure(1)), ...(await measure(parts)) }
  })
}
