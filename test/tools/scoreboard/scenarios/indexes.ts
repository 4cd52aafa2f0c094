// The build of an index: its rate, and what it costs the writes beside it.
import { createCollection } from '../../../../lib/collection/collection.ts'
import { defineMachine, inMemory, table } from '../../../../lib/machine/machine.ts'
import { IndexShape } from '../../../../lib/machine/run/indexes/index-shape.ts'
import { MachineRelease } from '../../../../lib/machine/run/release.ts'
import { IndexRule } from '../../../../lib/state/kv/indexes/index-rule.ts'
import { achieved, duration, type Figures, type Scenario, type Scenarios } from '../scenario.ts'
import { concurrently, Load } from '../testbed/load.ts'
import { farMs } from '../testbed/regions.ts'
import { type Conditions, onStore, onTestbed, type Testbed } from '../testbed/testbed.ts'

interface Build extends Conditions {
  readonly records: number
  /** The number of callers that write during the build, each with pauses of about 20 ms. */
  readonly writers: number
}

/** The assumed CPU time for the entry of one record. */
const entryMs = 0.02

export const indexes: Scenarios = {
  'collection-near-idle': collectionBuild({ records: 2_000, writers: 0 }),
  'collection-near-writes': collectionBuild({ records: 3_000, writers: 8 }),
  'collection-far-idle': collectionBuild({ records: 15_000, writers: 0, roundTripMs: farMs }),
  'collection-far-writes': collectionBuild({ records: 3_000, writers: 8, roundTripMs: farMs }),
  'collection-slow-disk': collectionBuild({ records: 3_000, writers: 8, syncMs: 40 }),
  'machine-near-writes': machineBuild({ records: 5_000, writers: 8 }),
  'machine-far-writes': machineBuild({ records: 5_000, writers: 8, roundTripMs: farMs }),
  'memory-deletions': memoryDeletions()
}

function collectionBuild(build: Build): Scenario {
  return onStore({}, async testbed => {
    const [db, writer] = await Promise.all([testbed.connect(), testbed.connect()])
    await concurrently(build.records, id => db.put(`users/${id}`, JSON.stringify({ id }), { timeout: '1m' }))
    testbed.cpu.charge(IndexRule.prototype, 'entriesOf', entryMs)
    const write = (id: number) => writer.put(`users/${id}`, JSON.stringify({ id }))
    const ready = () => createCollection(db, 'users/', 'json', { indexes: { id: ['id'] } }).ready()
    return measureBuild(testbed, build, write, ready)
  })
}

/** A follower restarts with a release that declares the index, and is ready when the leader has built it. */
function machineBuild(build: Build): Scenario {
  const machineWith = (indexes: {}) =>
    defineMachine({
      state: { users: table<{ age: number }, number>().indexed({ indexes }) },
      commands: {
        set({ state }, [from, to]: [number, number]) {
          for (let id = from; id < to; id++) state.users.set(id, { age: id % 100 })
        }
      }
    })
  return onTestbed({}, async testbed => {
    await testbed.start(new MachineRelease(machineWith({})))
    const { call } = await testbed.connectMachine<ReturnType<typeof machineWith>>()
    await call.set([0, build.records])
    testbed.cpu.charge(IndexShape.prototype, 'partsOf', entryMs)
    const deploy = (): Promise<unknown> => {
      const canary = testbed.nodeIn('C')
      testbed.release = new MachineRelease(machineWith({ age: ['age'] }))
      canary.crash('killed')
      canary.start()
      return testbed.until(() => canary.supervisor!.readiness().ready)
    }
    return measureBuild(testbed, build, id => call.set([id, id + 1]), deploy)
  })
}

/** The library of an index in memory adds its 2,000 entries in a second, but needs 20 ms to remove one. */
function memoryDeletions(): Scenario {
  const [rows, addMs, removeMs] = [2_000, 0.5, 20]
  return onTestbed({}, async testbed => {
    const keys = inMemory({
      create: () => new Set<number>(),
      entry: (_row: boolean, key: number) => key,
      add: (all, key) => all.add(key) && testbed.cpu.spend(addMs),
      remove: (all, key) => all.delete(key) && testbed.cpu.spend(removeMs)
    })
    const machine = defineMachine({
      state: { notes: table<boolean, number>().indexed({ indexes: { keys } }) },
      commands: {
        fill({ state }) {
          for (let key = 0; key < rows; key++) state.notes.set(key, true)
        },
        deleteFirst({ state }, limit: number) {
          for (const { key } of state.notes.list({ limit })) state.notes.delete(key)
        }
      },
      queries: { count: ({ state }) => state.notes.by.keys.size }
    })
    await testbed.start(new MachineRelease(machine))
    const { call, query } = await testbed.connectMachine<typeof machine>()
    const waitAfter = async (change: Promise<unknown>): Promise<number> => {
      await change
      return testbed.timed(() => query.count(undefined, { timeout: '1m' }))
    }
    await waitAfter(call.fill())
    return {
      'query after 25 deletions, ms': duration(await waitAfter(call.deleteFirst(25)), 25 * removeMs),
      'query after 500 deletions, ms': duration(await waitAfter(call.deleteFirst(500)), (rows - 525) * addMs)
    }
  })
}

async function measureBuild(
  testbed: Testbed,
  { records, writers, ...conditions }: Build,
  write: (id: number) => Promise<unknown>,
  build: () => Promise<unknown>
): Promise<Figures> {
  testbed.change(conditions)
  const idleMs = await testbed.timed(() => write(0))
  const writes = new Load(testbed).callers(writers, write, 20)
  const buildMs = await testbed.timed(build)
  await writes.stop()
  return {
    'records a second': achieved((1_000 * records) / buildMs, 1_000 / entryMs),
    ...(writers > 0 && {
      'median write, ms': duration(writes.waitMs(0.5), idleMs),
      'p95 of writes, ms': duration(writes.waitMs(0.95), idleMs),
      ...writes.failures
    })
  }
}
