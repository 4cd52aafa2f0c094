// Many callers, below and above the capacity, while distance, disks and the cost of commands change.
//
// A *quiet* client makes one cheap call at a time beside the flood. Its wait shows the length of the queues.
import { achieved, duration, type Figures, incidents, labelled, type Scenario, type Scenarios } from '../scenario.ts'
import { concurrently, Load } from '../testbed/load.ts'
import { farMs, nearMs } from '../testbed/regions.ts'
import { type Conditions, onStore, onTestbed, type Testbed } from '../testbed/testbed.ts'
import { type MachineKind, startWorkingMachine, type Work } from '../testbed/working-machine.ts'
import { fleet } from './fleet.ts'
import { impatience } from './impatience.ts'
import { laggards } from './laggards.ts'
import { renewals } from './renewals.ts'
import { storms } from './storms.ts'

/** The conditions of a phase stay until a later one changes them. Rate and wait count in its second half. */
interface Phase extends Conditions {
  readonly ms: number
  /** The CPU time of each command. */
  readonly ruleMs?: number
}

interface Flood {
  /** The calls are puts with values of this length. By default, they are commands of a machine. */
  readonly valueLength?: number
  /** The kind of that machine; by default, it is a defined one. */
  readonly kind?: MachineKind
  /** The place of each flooding client, as `Testbed.connect` takes it. */
  readonly clients: string
  readonly callers: number
  readonly timeout?: number
  readonly phases: Readonly<Record<string, Phase>>
}

const [near, far] = [{ roundTripMs: nearMs }, { roundTripMs: farMs }]
const turningCostly = { cheap: { syncMs: 80, ms: 2_500 }, costly: { ruleMs: 20, ms: 5_000 } }

export const floods: Scenarios = {
  ...renewals,
  ...fleet,
  ...storms,
  ...impatience,
  ...laggards,
  'cheap-puts-far': flood({ valueLength: 1, clients: 'BBBB', callers: 1_000, phases: { far: { ...far, ms: 6_000 } } }),
  'cheap-puts-slow-disk': flood({
    valueLength: 1,
    clients: 'AA',
    callers: 500,
    phases: { slow: { syncMs: 80, ms: 4_000 } }
  }),
  'cheap-commands-far': flood({ clients: 'b', callers: 300, phases: { far: { ...far, ms: 6_000 } } }),
  'distance-rises': risingDistance('AAA', farMs),
  'distance-rises-to-80-ms': risingDistance('AAA', 80),
  'distance-rises-for-1-client': risingDistance('A', farMs),
  'distance-falls': flood({
    clients: 'BB',
    callers: 120,
    timeout: 10_000,
    phases: { far: { ...far, ms: 5_000 }, near: { ...near, ruleMs: 20, ms: 10_000 } }
  }),
  'limited-by-cpu': flood({
    valueLength: 1,
    clients: 'AAA',
    callers: 1_500,
    phases: { near: { writeMs: 1, ms: 4_000 }, far: { ...far, ms: 10_000 } }
  }),
  'limited-by-bandwidth': flood({
    valueLength: 1_000,
    clients: 'AAA',
    callers: 750,
    phases: { near: { bytesPerMs: 500, ms: 4_000 }, far: { ...far, ms: 10_000 } }
  }),
  'lasting-queue': flood({
    clients: 'AAA',
    callers: 100,
    phases: { early: { ...far, syncMs: 40, ruleMs: 20, ms: 8_000 }, late: { ms: 22_000 } }
  }),
  'costly-from-1-client': flood({ clients: 'A', callers: 120, timeout: 30_000, phases: turningCostly }),
  'costly-from-20-clients': flood({ clients: 'A'.repeat(20), callers: 120, timeout: 2_000, phases: turningCostly }),
  'overload-by-40-callers': flood({
    clients: 'A'.repeat(40),
    callers: 40,
    timeout: 1_000,
    phases: { costly: { ruleMs: 50, ms: 7_000 } }
  }),
  'overload-by-160-callers': flood({
    clients: 'A'.repeat(40),
    callers: 160,
    timeout: 1_000,
    phases: { costly: { ruleMs: 20, ms: 6_000 } }
  }),
  'deterministic-cheap-far': flood({
    kind: 'deterministic',
    clients: 'B',
    callers: 1_000,
    phases: { far: { ...far, ms: 6_000 } }
  }),
  'deterministic-distance-rises': risingDistance('AAA', farMs, 'deterministic'),
  'deterministic-distance-rises-to-80-ms': risingDistance('A', 80, 'deterministic'),
  'deterministic-distance-rises-for-1-client': risingDistance('A', farMs, 'deterministic'),
  'deterministic-costly-from-1-client': flood({
    kind: 'deterministic',
    clients: 'A',
    callers: 120,
    timeout: 30_000,
    phases: turningCostly
  }),
  'deterministic-overload-by-160-callers': flood({
    kind: 'deterministic',
    clients: 'A'.repeat(40),
    callers: 160,
    timeout: 1_000,
    phases: { costly: { ruleMs: 20, ms: 6_000 } }
  }),

  // Cheap commands have earned the client a large window. Then it offers three times what a rule of 10 ms allows.
  'threefold-arrivals': onTestbed({}, async testbed => {
    const send = await (await startMachine(testbed, 'defined'))('A')
    await concurrently(2_000, () => send(0))
    const load = await new Load(testbed).arrivals(300, 6_000, () => send(10, 1_000))
    return {
      'calls a second': achieved(load.rate(3_000, 6_000), 100),
      'failures other than refusals': incidents(load.errors.filter(({ code }) => code !== 'OVERLOADED').length, 0),
      'unknown fates': incidents(load.unknownFates, 0)
    }
  }),

  'far-watch': onStore({ nodes: 'A' }, async testbed => {
    const db = await testbed.connect('B')
    const [count, value] = [96, 'x'.repeat(131_072)]
    await concurrently(count, at => db.put(`key/${at}`, value))
    testbed.change(far)
    const seenAt: number[] = []
    for await (const _ of db.watch({ prefix: 'key/', initial: true })) if (seenAt.push(testbed.now) === count) break
    return { 'time for 12 MiB, ms': duration(seenAt.at(-1)! - seenAt[0]!) }
  })
}

function risingDistance(clients: string, roundTripMs: number, kind: MachineKind = 'defined'): Scenario {
  const phases = { near: { ruleMs: 2, ms: 3_000 }, far: { roundTripMs, ms: 6_000 }, later: { ms: 2_000 } }
  return flood({ kind, clients, callers: 750, phases })
}

function flood(settings: Flood): Scenario {
  const { valueLength, kind = 'defined', clients, callers, timeout, phases } = settings
  return onTestbed({}, async testbed => {
    const connect = await (valueLength === undefined ? startMachine(testbed, kind) : startStore(testbed, valueLength))
    const senders = await Promise.all(Array.from(`${clients}A`, connect))
    await Promise.all(senders.map(send => send(0)))
    const { term } = testbed
    let current = Object.values(phases)[0]!
    const load = new Load(testbed).callers(callers, at => senders[at % clients.length]!(current.ruleMs ?? 0, timeout))
    const quiet = new Load(testbed).callers(1, () => senders.at(-1)!(0, 30_000), 50)
    const figures: Figures = {}
    for (const [name, phase] of Object.entries(phases)) {
      current = { ...current, ...phase }
      testbed.change(phase)
      await testbed.sleep(phase.ms)
      const [from, to] = [load.elapsedMs - phase.ms / 2, load.elapsedMs]
      const rate = achieved(load.rate(from, to), idealRate(settings, current))
      const wait = duration(quiet.waitMs(0.9, from, to), latencyMs('A', current))
      Object.assign(figures, labelled(name, { 'calls a second': rate, 'p90 of quiet calls, ms': wait }))
    }
    await Promise.all([load.stop(), quiet.stop()])
    return {
      ...figures,
      'longest quiet call, ms': duration(quiet.waitMs(1)),
      'failed quiet calls': incidents(quiet.errors.length, 0),
      ...load.failures,
      elections: incidents(testbed.term - term, 0)
    }
  })
}

/** A lone write travels to the leader and to a follower, and waits for one sync. */
function latencyMs(place: string, { roundTripMs = nearMs, syncMs = 1 }: Conditions): number {
  return (place === 'A' ? nearMs : roundTripMs) + roundTripMs + syncMs
}

/** The limit is the number of callers, the CPU of the leader, or the bandwidth. */
function idealRate({ clients, callers, valueLength = 0 }: Flood, phase: Phase): number {
  const { ruleMs = 0, writeMs = 0, bytesPerMs = Number.POSITIVE_INFINITY } = phase
  return 1_000 / Math.max(latencyMs(clients[0]!, phase) / callers, ruleMs + writeMs, valueLength / bytesPerMs)
}

async function startMachine(testbed: Testbed, kind: MachineKind): Promise<(place: string) => Promise<Work>> {
  const connect = await startWorkingMachine(testbed, kind)
  return async place => (await connect(place)).command
}

async function startStore(testbed: Testbed, valueLength: number): Promise<(place: string) => Promise<Work>> {
  const value = 'x'.repeat(valueLength)
  await testbed.start()
  return async place => {
    const db = await testbed.connect(place)
    return (_ruleMs, timeout) => db.put(`key/${testbed.random.below(50)}`, value, { timeout })
  }
}
