// Runs calls that compete for keys. Each raises a counter, so the counters must agree with the answers in the end.
import { quantileOf } from '../../../../bench/runner/spread.ts'
import type { Client } from '../../../../lib/client/kv-client.ts'
import { raise } from '../../../client/contention/crowd.ts'
import { sumOf } from '../compare.ts'
import { achieved, duration, type Figures, incidents, labelled, type Scenario } from '../scenario.ts'
import {
  type CallKind,
  type Competition,
  idealWaits,
  type PlannedCall,
  planCalls,
  usualTimeoutMs,
  workMsAt
} from './contended-calls.ts'
import { Load } from './load.ts'
import { onStore, type Testbed } from './testbed.ts'

/** Prepares a fault or other traffic. The calls begin when it has resolved. */
export type Disturbance = (testbed: Testbed, clients: readonly Client[]) => Promise<unknown>

/** The cluster has a single node, unless the competition names others. */
export function compete(competition: Competition, disturb?: Disturbance): Scenario {
  return onStore({ nodes: 'A', ...competition }, async testbed => {
    const planned = planCalls(competition, testbed.random)
    const clients = await Promise.all(Array.from(competition.clients, place => testbed.connect(place)))
    // The first transaction waits until its machine version is active.
    await Promise.all(clients.map(db => db.txn().commit()))
    await disturb?.(testbed, clients)
    const loads = new Map(Object.values(competition.calls).map(kind => [kind, new Load(testbed)]))
    const make = async (call: PlannedCall): Promise<void> => {
      const [load, db] = [loads.get(call.kind)!, clients[call.client]!]
      do await load.make(() => send(testbed, db, call, load))
      while (call.kind.callers !== undefined && load.elapsedMs < competition.ms)
    }
    const pending: Promise<void>[] = []
    for (const call of planned) {
      const earlyMs = call.time - loads.get(call.kind)!.elapsedMs
      if (earlyMs > 0) await testbed.sleep(earlyMs, testbed.processOf(clients[call.client]!))
      pending.push(make(call))
    }
    await Promise.all(pending)
    await checkCounters(clients[0]!, loads)
    const ideal = [...idealWaits(competition, planned)]
    const figures = Object.entries(competition.calls).map(([name, kind]) => {
      const waits = ideal.filter(([call]) => call.kind === kind).map(([, wait]) => wait)
      return labelled(name, figuresOf(loads.get(kind)!, waits))
    })
    return Object.assign({}, ...figures) as Figures
  })
}

function send(testbed: Testbed, db: Client, { kind, keys }: PlannedCall, load: Load): Promise<unknown> {
  const { method, listsKeys, timeout, workMs, cpuMs = 0 } = kind
  const work = (): Promise<void> => testbed.sleep(workMsAt(kind, load.elapsedMs), testbed.processOf(db))
  if (method === 'withLock') return db.withLock('lock', work, { wait: timeout ?? usualTimeoutMs })
  if (method === 'update') return db.update(keys[0]!, value => String(Number(value ?? 0) + 1), { timeout })
  return db.transact(
    async tx => {
      for (const key of keys) await raise(tx, key)
      if (workMs !== undefined) await work()
      testbed.cpu.spend(cpuMs, testbed.processOf(db))
    },
    { timeout, reads: listsKeys ? keys : undefined }
  )
}

async function checkCounters(db: Client, loads: ReadonlyMap<CallKind, Load>): Promise<void> {
  const counters = await db.range({ prefix: 'key/', timeout: '1m' }).toArray()
  const total = sumOf(counters.map(({ value }) => Number(value)))
  let [least, most] = [0, 0]
  for (const [{ method, keyCount }, { served, unknownFates }] of loads) {
    if (method === 'withLock') continue
    const keysPerCall = keyCount === undefined ? 1 : 2
    least += keysPerCall * served.length
    most += keysPerCall * (served.length + unknownFates)
  }
  if (total < least || total > most)
    throw new Error(`the counters total ${total}, but the answers allow ${least} to ${most}`)
}

function figuresOf(load: Load, ideal: readonly (number | null)[]): Figures {
  const waits = ideal.filter(wait => wait !== null)
  return {
    commits: achieved(load.served.length, waits.length),
    failures: incidents(load.errors.length, ideal.length - waits.length),
    'unknown fates': incidents(load.unknownFates, 0),
    'p95 of commits, ms': duration(load.waitMs(0.95), waits.length > 0 ? quantileOf(waits, 0.95) : 0)
  }
}
