// The workload `contention`: how many transactions commit while callers compete for the same records. All systems run
// all the time and take turns, so that a change in the speed of the machine affects them alike.
import { rounded } from '../measure.ts'
import type { StoreStarter } from '../testbed/stores/store.ts'
import type { ShowProgress, Testbed } from '../testbed/testbed.ts'
import { Zones } from '../testbed/zones.ts'
import { type ContentionFigures, figuresOf } from './figures.ts'
import type { InstanceSettings } from './instance.ts'
import { type Case, System, type Turn } from './system.ts'

export interface ContentionSettings {
  readonly cases: readonly Case[]
  /** For how long the callers of one turn begin new calls. */
  readonly durationMs: number
  readonly rounds: number
  /** The delay between zones, in each direction. */
  readonly delayMs: number
}

export interface ContentionReport extends ContentionFigures {
  readonly settings: ContentionSettings
  readonly roundTripMs: number
  readonly systems: readonly { readonly name: string; readonly description: string }[]
}

export async function measureContention(
  testbed: Testbed,
  starters: ReadonlyMap<string, StoreStarter<InstanceSettings>>,
  settings: ContentionSettings,
  progress: ShowProgress
): Promise<ContentionReport> {
  const { cases, durationMs, rounds, delayMs } = settings
  const steps = starters.size + rounds
  const zones = new Zones(testbed, delayMs)
  const systems: System[] = []
  for (const [name, start] of starters) {
    progress(systems.length, steps, `starting ${name}`)
    const system = new System(name, await start(testbed, zones), testbed)
    await system.open()
    // A new process is slower until V8 has compiled its code.
    for (const [place, each] of cases.entries()) await system.measure(each, place, durationMs / 2)
    systems.push(system)
  }
  await zones.beginDelay()
  const roundTripMs = rounded(await zones.measureRoundTrip(), 2)
  const turns: Turn[] = []
  for (let round = 0; round < rounds; round++) {
    for (const each of cases) {
      progress(systems.length + round, steps, `round ${round + 1}: ${each.name} with ${each.callers} in flight`)
      for (const system of round % 2 === 0 ? systems : systems.toReversed())
        turns.push(...(await system.measure(each, round, durationMs)))
    }
  }
  const described = systems.map(({ name, store }) => ({ name, description: store.description }))
  return { settings, roundTripMs, systems: described, ...figuresOf(turns) }
}
