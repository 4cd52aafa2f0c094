// The workload `quiet`: what a call costs in an application with few requests. All systems run all the time and take
// turns, so that a change in the speed of the machine affects them alike.
import { setTimeout as sleep } from 'node:timers/promises'
import { rounded } from '../measure.ts'
import type { StoreStarter } from '../testbed/stores/store.ts'
import type { ShowProgress, Testbed } from '../testbed/testbed.ts'
import { Zones } from '../testbed/zones.ts'
import type { CallName } from './applications/application.ts'
import { figuresOf, type QuietFigures } from './figures.ts'
import type { InstanceSettings } from './instance.ts'
import { System, type Turn } from './system.ts'

export interface QuietSettings {
  readonly calls: readonly CallName[]
  /** Calls of all instances together. */
  readonly perSecond: number
  /** The length of one turn of one system with one kind of call. */
  readonly durationMs: number
  readonly rounds: number
  /** Calls of each kind that each instance makes first, as fast as it can. */
  readonly warmUpCalls: number
  /** The delay between zones, in each direction. */
  readonly delayMs: number
}

export interface QuietReport extends QuietFigures {
  readonly settings: QuietSettings
  readonly roundTripMs: number
  /** `transactions` is how many the final check has found exactly once, including those of the warm-up. */
  readonly systems: readonly { readonly name: string; readonly description: string; readonly transactions: number }[]
}

/** The turns without calls to the store vary little, so they can be short. */
const baselineMsMax = 2_000

export async function measureQuiet(
  testbed: Testbed,
  starters: ReadonlyMap<string, StoreStarter<InstanceSettings>>,
  settings: QuietSettings,
  progress: ShowProgress
): Promise<QuietReport> {
  const steps = starters.size + settings.rounds
  const zones = new Zones(testbed, settings.delayMs)
  const systems: System[] = []
  for (const [name, start] of starters) {
    progress(systems.length, steps, `starting ${name}`)
    const system = new System(name, await start(testbed, zones), testbed)
    await system.open()
    for (const call of settings.calls) await system.warmUp(call, settings.warmUpCalls)
    systems.push(system)
  }
  await zones.beginDelay()
  const roundTripMs = rounded(await zones.measureRoundTrip(), 2)
  const turns: Turn[] = []
  for (let round = 0; round < settings.rounds; round++) {
    progress(systems.length + round, steps, `round ${round + 1}`)
    turns.push(...(await measureRound(round % 2 === 0 ? systems : systems.toReversed(), settings)))
  }
  const audited = systems.map(async system => ({
    name: system.name,
    description: system.store.description,
    transactions: await system.audit()
  }))
  return { settings, roundTripMs, systems: await Promise.all(audited), ...figuresOf(turns) }
}

async function measureRound(
  systems: readonly System[],
  { calls, perSecond, durationMs }: QuietSettings
): Promise<Turn[]> {
  // Work that a store has left over from earlier calls must not count as its baseline.
  await sleep(durationMs)
  const turns = await Promise.all(systems.map(system => system.measureIdle(durationMs)))
  for (const system of systems)
    turns.push(await system.measureCalls('none', perSecond, Math.min(durationMs, baselineMsMax)))
  for (const call of calls) {
    for (const system of systems) turns.push(await system.measureCalls(call, perSecond, durationMs))
  }
  return turns
}
