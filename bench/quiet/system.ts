// One system of the workload `quiet`, which is a store with three instances of the application, and its turns.
import { setTimeout as sleep } from 'node:timers/promises'
import { activityBetween, threadActivitiesOf } from '../host.ts'
import { RemoteObject } from '../testbed/remote-object.ts'
import type { StartedStore } from '../testbed/stores/store.ts'
import type { Testbed } from '../testbed/testbed.ts'
import type { CallName } from './applications/application.ts'
import { findFault } from './audit.ts'
import type { Instance, InstanceSettings, PacedCall } from './instance.ts'

/** What one system has done in one period. CPU time and wake-ups are those of all its processes. */
export interface Turn {
  readonly system: string
  readonly call: PacedCall | 'idle'
  readonly elapsedMs: number
  readonly cpuMs: number
  readonly wakeUps: number
  /** The time of each call in the zone of the leader or primary. */
  readonly besideLeaderMs: readonly number[]
  readonly elsewhereMs: readonly number[]
}

/** A turn has this time before its first call for setting the timers, and after its last one for the replicas. */
const marginMs = 25

export class System {
  readonly name: string
  readonly store: StartedStore<InstanceSettings>
  readonly #instances: readonly RemoteObject<Instance>[]

  constructor(name: string, store: StartedStore<InstanceSettings>, testbed: Testbed) {
    this.name = name
    this.store = store
    this.#instances = store.instances.map(() => new RemoteObject(`an instance of ${name}`, testbed.fork('quiet')))
  }

  async open(): Promise<void> {
    await Promise.all(this.#instances.map((instance, zone) => instance.call('open', this.store.instances[zone]!)))
    await this.#instances[0]!.call('fill')
  }

  async warmUp(call: CallName, count: number): Promise<void> {
    await Promise.all(this.#instances.map(instance => instance.call('warmUp', call, count)))
  }

  async measureIdle(durationMs: number): Promise<Turn> {
    const readCost = this.#startMeter()
    await sleep(durationMs)
    return { system: this.name, call: 'idle', ...readCost(), besideLeaderMs: [], elsewhereMs: [] }
  }

  /** The instances call in rotation. The times vary, so that calls do not fall in step with the timers of a store. */
  async measureCalls(call: PacedCall, perSecond: number, durationMs: number): Promise<Turn> {
    const length = Math.round((perSecond * durationMs) / 1_000)
    const delaysMs = Array.from({ length }, (_, at) => marginMs + ((at + Math.random() / 2) * 1_000) / perSecond)
    const delaysOf = (zone: number) => delaysMs.filter((_, at) => at % this.#instances.length === zone)
    const isBesideLeader = await Promise.all(this.#instances.map(instance => instance.call('isBesideLeader')))
    const readCost = this.#startMeter()
    const paced = this.#instances.map((instance, zone) => instance.call('pace', call, delaysOf(zone)))
    const [times] = await Promise.all([Promise.all(paced), sleep(durationMs + 2 * marginMs)])
    return {
      system: this.name,
      call,
      ...readCost(),
      besideLeaderMs: times.filter((_, zone) => isBesideLeader[zone]).flat(),
      elsewhereMs: times.filter((_, zone) => !isBesideLeader[zone]).flat()
    }
  }

  /** Returns the number of acknowledged transactions. @throws if an instance does not see each of them exactly once */
  async audit(): Promise<number> {
    const bids = (await Promise.all(this.#instances.map(instance => instance.call('acknowledgedBids')))).flat()
    for (const instance of this.#instances) {
      const fault = findFault(await instance.call('readIndex'), bids)
      if (fault !== null) throw new Error(`${this.name} has failed the final check: ${fault}`)
    }
    return bids.length
  }

  /** Returns a function that gives the cost since this call. */
  #startMeter(): () => Pick<Turn, 'elapsedMs' | 'cpuMs' | 'wakeUps'> {
    const pids = [...this.store.serverPids, ...this.#instances.map(({ pid }) => pid)]
    const before = threadActivitiesOf(pids)
    const begun = performance.now()
    return () => {
      const after = threadActivitiesOf(pids)
      // A store goes on without one member, and would then seem cheaper than it is.
      if (!pids.every(pid => after.has(pid))) throw new Error(`a process of ${this.name} has ended`)
      const { cpuUs, wakeUps } = activityBetween(before, after)
      return { elapsedMs: performance.now() - begun, cpuMs: cpuUs / 1_000, wakeUps }
    }
  }
}
