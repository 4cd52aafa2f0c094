// One system of the workload `contention`, which is a store with three instances of the application, and its turns.
import { setTimeout as sleep } from 'node:timers/promises'
import { RemoteObject } from '../testbed/remote-object.ts'
import type { StartedStore } from '../testbed/stores/store.ts'
import type { Testbed } from '../testbed/testbed.ts'
import { numbersBelow } from './applications/application.ts'
import { findFault } from './audit.ts'
import type { Tally } from './callers.ts'
import type { CallName, CaseName } from './calls.ts'
import type { Instance, InstanceSettings } from './instance.ts'

export interface Case {
  readonly name: CaseName
  readonly callers: number
}

/** What the callers of one kind have done in one turn of a system. */
export interface Turn {
  readonly system: string
  readonly call: CallName
  /** The number of callers of the case. For the call `long`, these are the short ones beside it. */
  readonly callers: number
  /** One for each instance. */
  readonly tallies: readonly Tally[]
}

export class System {
  readonly name: string
  readonly store: StartedStore<InstanceSettings>
  readonly #instances: readonly RemoteObject<Instance>[]
  #turnCount = 0

  constructor(name: string, store: StartedStore<InstanceSettings>, testbed: Testbed) {
    this.name = name
    this.store = store
    this.#instances = store.instances.map(() => new RemoteObject(`an instance of ${name}`, testbed.fork('contention')))
  }

  async open(): Promise<void> {
    await Promise.all(this.#instances.map((instance, zone) => instance.call('open', this.store.instances[zone]!)))
  }

  /** @throws if the store does not hold the totals of the acknowledged calls afterwards */
  async measure({ name, callers }: Case, round: number, durationMs: number): Promise<Turn[]> {
    const turn = this.#turnCount++
    await this.#instances[0]!.call('prepare', turn)
    const instances = await this.#leaderFirst()
    // The short calls begin before the first long one, and go on until the last long one has ended.
    const calls: readonly CallName[] = name === 'long' ? ['long', 'short'] : [name]
    for (const call of calls.toReversed()) {
      const all = numbersBelow(call === 'long' ? 1 : callers)
      // A single caller is faster beside the leader. It moves on with each round, in all systems alike.
      const callersAt = (place: number) => all.filter(caller => (caller + round) % instances.length === place)
      await Promise.all(instances.map((instance, place) => instance.call('startCallers', turn, call, callersAt(place))))
    }
    await sleep(durationMs)
    const turns: Turn[] = []
    for (const call of calls) {
      const tallies = await Promise.all(instances.map(instance => instance.call('stopCallers', call)))
      turns.push({ system: this.name, call, callers, tallies })
    }
    const totals = await this.#instances[0]!.call('readTotals', turn)
    const fault = findFault(
      totals,
      turns.flatMap(({ tallies }) => tallies)
    )
    if (fault !== null)
      throw new Error(`${this.name} has wrong totals after ${name} with ${callers} in flight: ${fault}`)
    return turns
  }

  async #leaderFirst(): Promise<RemoteObject<Instance>[]> {
    const isBesideLeader = await Promise.all(this.#instances.map(instance => instance.call('isBesideLeader')))
    const first = Math.max(0, isBesideLeader.indexOf(true))
    return [...this.#instances.slice(first), ...this.#instances.slice(0, first)]
  }
}
