// Measures one load, query or build of one store in the workload `at-size`.
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { WrongAnswer } from '../../runner/callers.ts'
import { activityBetween, awaitIdle, threadActivitiesOf } from '../../runner/host.ts'
import { quantileOf } from '../../runner/spread.ts'
import type { Sample } from '../../runner/workload.ts'
import type { Order } from './orders.ts'
import type { QueryName } from './queries.ts'
import type { OrderStore } from './store.ts'

/** A query is repeated for this long, because the kernel counts the time of a running thread only at its next tick. */
const queryMs = 300
const callsMin = 20
/** V8 compiles the code of a query only after it has run many times. */
const warmUpCalls = 500
const warmUpMsMax = 5_000
const tickMs = 10
const lookMs = 500
/** A node flushes its last writes within this time. */
const flushMs = 3_000
/** A server that takes less than this share of a CPU has ended its flushes and merges. */
const idleShare = 0.04
const settleMsMax = 60_000

/** The CPU time of the servers, with the flushes and merges that follow. */
export async function measureLoad(store: OrderStore, orders: readonly Order[]): Promise<Sample> {
  const before = threadActivitiesOf(store.serverPids)
  // A thread that has ended keeps the time that it had at the last look.
  const seen = new Map(before)
  const look = (): void => {
    for (const [id, thread] of threadActivitiesOf(store.serverPids)) seen.set(id, thread)
  }
  const timer = setInterval(look, lookMs)
  try {
    await store.load(orders)
    await settle(store)
  } finally {
    clearInterval(timer)
  }
  look()
  return { figures: { cpuMs: activityBetween(before, seen).cpuUs / 1_000 } }
}

/** The CPU time of server and client for one call. Returns null if the store does not have the query. */
export async function measureQuery(
  store: OrderStore,
  name: QueryName,
  answer: unknown,
  warmsUp: boolean
): Promise<Sample | null> {
  const query = store.queries[name]
  if (query === undefined) return null
  const answers: unknown[] = []
  const serverBefore = threadActivitiesOf(store.serverPids)
  const clientBefore = process.cpuUsage()
  const begun = performance.now()
  const isEnough = (ms: number): boolean =>
    warmsUp ? answers.length >= warmUpCalls || ms >= warmUpMsMax : answers.length >= callsMin && ms >= queryMs
  do answers.push(await query())
  while (!isEnough(performance.now() - begun))
  const { user, system } = process.cpuUsage(clientBefore)
  await sleep(tickMs)
  const { cpuUs } = activityBetween(serverBefore, threadActivitiesOf(store.serverPids))
  if (!answers.every(each => isDeepStrictEqual(each, answer)))
    throw new WrongAnswer(`its answer to the query ${name} is wrong`)
  return { figures: { cpuMs: (cpuUs + user + system) / 1_000 / answers.length } }
}

/** The time of a build and of the writes beside it. They do not wait for each other, so a pause counts for each. */
export async function measureBuild(store: OrderStore, number: number, writesPerSecond: number): Promise<Sample> {
  const writes: Promise<number | Error>[] = []
  const write = (): void => {
    const begun = performance.now()
    writes.push(
      store.write(writes.length).then(
        () => performance.now() - begun,
        (error: Error) => error
      )
    )
  }
  const begun = performance.now()
  // A timer rounds its interval and drops late ticks, which would give each store another rate.
  const writeDue = (): void => {
    while (writes.length < ((performance.now() - begun) * writesPerSecond) / 1_000) write()
  }
  const timer = writesPerSecond === 0 ? undefined : setInterval(writeDue, 1_000 / writesPerSecond)
  writeDue()
  await store.build(number).finally(() => clearInterval(timer))
  const seconds = (performance.now() - begun) / 1_000
  const times: number[] = []
  for (const outcome of await Promise.all(writes)) {
    if (outcome instanceof Error) throw outcome
    times.push(outcome)
  }
  await settle(store)
  return { figures: { seconds, p50Ms: quantileOf(times, 0.5), p99Ms: quantileOf(times, 0.99) } }
}

/** Waits until the servers have ended their background work, which would count for the next measurement. */
export async function settle({ serverPids }: OrderStore): Promise<void> {
  await sleep(flushMs)
  await awaitIdle(serverPids, { cores: idleShare * serverPids.length, lookMs, waitMsMax: settleMsMax })
}
