// What a workload needs of each store: a way to start it with one member in each zone.
import type { Testbed } from '../testbed.ts'
import type { Zones } from '../zones.ts'

export interface StartedStore<Settings> {
  /** The version and the configuration, for the report. */
  readonly description: string
  readonly serverPids: readonly number[]
  /** How the instance of the application in each zone opens the store. */
  readonly instances: readonly Settings[]
}

/** The function that returns a starter looks for all that it needs, so that a run fails before anything has started. */
export type StoreStarter<Settings> = (testbed: Testbed, zones: Zones) => Promise<StartedStore<Settings>>
