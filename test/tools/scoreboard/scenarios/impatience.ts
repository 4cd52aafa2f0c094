// Callers who leave, at the entrances that know no timeout: HTTP and the ranges of etcd's API.
import { achieved, type Figures, incidents, type Scenario, type Scenarios } from '../scenario.ts'
import { attempt, type Entrance, etcdRanges, http, type OpenEntrance } from '../testbed/entrances.ts'
import { concurrently, Load } from '../testbed/load.ts'
import { onTestbed, type Testbed } from '../testbed/testbed.ts'

type Measure = (testbed: Testbed, entrance: Entrance) => Promise<Figures>

const workMs = 25
const capacity = 1_000 / workMs
const [impatientMs, patientMs] = [1_000, 10_000]

const entrances = { 'http-command': http('command'), 'http-query': http('query'), 'etcd-range': etcdRanges }

const shapes: Record<string, Measure> = {
  /** The node has half of its capacity to spare, and stands still from the second to the fifth second. */
  async 'after-pause'(testbed, entrance) {
    void testbed.sleep(2_000).then(() => entrance.pause(3_000))
    const load = await new Load(testbed).arrivals(capacity / 2, 14_000, retrying(testbed, entrance))
    return {
      'calls a second, 5 s after the pause': achieved(load.rate(10_000, 14_000), capacity / 2),
      failures: incidents(load.errors.length)
    }
  },

  async excess(testbed, entrance) {
    const load = await new Load(testbed).arrivals(3 * capacity, 12_000, retrying(testbed, entrance))
    return { 'calls a second': achieved(load.rate(4_000, 12_000), capacity) }
  },

  /** A visitor leaves two pages of 30 calls, and each time a patient one opens such a page a little later. */
  async 'left-pages'(testbed, entrance) {
    const load = new Load(testbed)
    for (let round = 0; round < 2; round++) {
      await concurrently(30, () => attempt(testbed, entrance, workMs, 150).catch(() => {}))
      await testbed.sleep(750)
      await concurrently(30, () => load.make(() => attempt(testbed, entrance, workMs, patientMs)))
      await testbed.sleep(1_500)
    }
    return { failures: incidents(load.errors.length, 0) }
  },

  /** Impatient callers overload the node for 3 s. Then only 60 patient workers remain, who keep it busy. */
  async 'workers-after-excess'(testbed, entrance) {
    const storm = new Load(testbed).arrivals(3 * capacity, 3_000, () => attempt(testbed, entrance, workMs, impatientMs))
    await testbed.sleep(3_000)
    const workers = new Load(testbed)
    let refusedAt = 0
    const work = (): Promise<void> =>
      attempt(testbed, entrance, workMs, patientMs).catch((error: unknown) => {
        refusedAt = workers.elapsedMs
        throw error
      })
    await Promise.all([storm, workers.callers(60, work).stop(6_000)])
    return { 'seconds with refusals': incidents(refusedAt / 1_000, 0) }
  }
}

export const impatience: Scenarios = {
  ...Object.fromEntries(
    Object.entries(entrances).flatMap(([name, open]) =>
      Object.entries(shapes).map(([shape, measure]) => [`impatient-${name}-${shape}`, at(open, measure)])
    )
  ),

  'impatient-http-excess-behind-proxy': at(http('command', { isBehindProxy: true }), async (testbed, entrance) => {
    const call = (): Promise<void> => attempt(testbed, entrance, workMs, impatientMs)
    const load = await new Load(testbed).arrivals(2 * capacity, 50_000, call)
    return { 'calls a second': achieved(load.served.length / 50, capacity) }
  }),

  /** The queue needs over 10 s to grow to the node's timeout. */
  'impatient-http-small-excess-behind-proxy': at(
    http('command', { isBehindProxy: true }),
    async (testbed, entrance) => {
      const call = (): Promise<void> => attempt(testbed, entrance, 4 * workMs, impatientMs)
      const load = await new Load(testbed).arrivals(1.5 * (capacity / 4), 60_000, call)
      return { 'calls a second': achieved(load.served.length / 60, capacity / 4) }
    }
  ),

  /** Patient callers overload the node for 30 s. Light traffic goes on, and every 4 s a page makes calls for 1 s. */
  'impatient-http-pages-after-rush': at(http('command'), async (testbed, entrance) => {
    const call = (): Promise<void> => attempt(testbed, entrance, workMs, 60_000)
    const [steady, pages] = [new Load(testbed).callers(2, call, 50), new Load(testbed)]
    await new Load(testbed).arrivals(2 * capacity, 30_000, call)
    for (let page = 0; page < 4; page++) {
      await testbed.sleep(4_000)
      await concurrently(capacity, () => pages.make(call))
    }
    await steady.stop()
    return { 'failed calls of pages': incidents(pages.errors.length, 0) }
  }),

  /** Lists of 400 ms arrive at over twice the capacity for 12 s, and their callers wait as long as it takes. */
  'impatient-etcd-range-lists-without-deadline': at(etcdRanges, async (testbed, entrance) => {
    const load = await new Load(testbed).arrivals(6, 12_000, () => attempt(testbed, entrance, 400, 60_000))
    return { failures: incidents(load.errors.length, 0) }
  }),

  /** Seventy long ranges take 3.5 s together, and ninety workers begin to read short ones meanwhile. */
  'impatient-etcd-range-burst-among-workers': at(etcdRanges, async (testbed, entrance) => {
    let failures = 0
    const burst = concurrently(70, () => attempt(testbed, entrance, 50, 5_000).catch(() => failures++))
    await testbed.sleep(1_500)
    const workers = new Load(testbed).callers(90, () => attempt(testbed, entrance, 10, 5_000), 25)
    await burst
    await workers.stop()
    return { 'failed long ranges': incidents(failures, 0) }
  }),

  /** Six callers keep giving up on a list of 60,000 keys, while others read 3 and 300 keys. */
  'impatient-etcd-range-long-lists': at(etcdRanges, async (testbed, entrance) => {
    const long = new Load(testbed).callers(6, () => attempt(testbed, entrance, 600, 500), 25)
    const lists = await Promise.all(
      [0.03, 3].map(ms => new Load(testbed).arrivals(5, 10_000, () => attempt(testbed, entrance, ms, patientMs)))
    )
    await long.stop()
    return { 'failed short lists': incidents(lists.flatMap(({ errors }) => errors).length, 0) }
  })
}

function at(open: OpenEntrance, measure: Measure): Scenario {
  return onTestbed({ nodes: 'A' }, async testbed => {
    const entrance = await open(testbed)
    for (let warmUps = 0; warmUps < 10; warmUps++) await attempt(testbed, entrance, workMs, patientMs)
    return measure(testbed, entrance)
  })
}

/** The caller tries twice more, immediately. */
function retrying(testbed: Testbed, entrance: Entrance): () => Promise<void> {
  const call = (): Promise<void> => attempt(testbed, entrance, workMs, impatientMs)
  return () => call().catch(call).catch(call)
}
