// A store that is ready for the instances of an application, one in each zone.
import type { System } from '../runner/workload.ts'

export interface StartedStore<Settings> extends System {
  readonly serverPids: readonly number[]
  /** How the instance in each zone opens the store. */
  readonly settings: readonly Settings[]
}
