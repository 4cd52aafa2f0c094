// The process that runs all clients of one system in the workload `fleet`.
import { setTimeout as sleep } from 'node:timers/promises'
import { type Check, connectEtcd, connectStretto, type FleetClient, ttlMs } from './clients.ts'

export type Holding = 'watch' | 'lease'

export interface FleetTarget {
  readonly endpoints: readonly string[]
  /** The directory of a build of stretto; undefined for etcd's API. */
  readonly build: string | undefined
}

/** The clients of both stores renew a lease after a third of its ttl. */
export const renewalMs = ttlMs / 3
/** A faster start would overload this process, and the late clients would then renew in bursts. */
const startsPerPeriod = 350
const checkMsMax = 30_000

export class FleetInstance {
  #members: { readonly client: FleetClient; readonly check: Check }[] = []

  /** The processes of a real fleet do not start together, so each client begins at a random time. */
  async start({ endpoints, build }: FleetTarget, count: number, holding: Holding): Promise<void> {
    const startOne = async (_: unknown, at: number) => {
      await sleep(Math.random() * startMsOf(count))
      const endpoint = endpoints[at % endpoints.length]!
      const client = build === undefined ? connectEtcd(endpoint) : await connectStretto(build, endpoints)
      return { client, check: await client[holding]() }
    }
    this.#members = await Promise.all(Array.from({ length: count }, startOne))
  }

  /** Returns the number of clients whose lease or watch still works. */
  async countHolders(): Promise<number> {
    await this.#members[0]!.client.put()
    const timedOut = sleep(checkMsMax, false, { ref: false })
    const held = await Promise.all(this.#members.map(({ check }) => Promise.race([check(), timedOut])))
    return held.filter(Boolean).length
  }
}

/** Whole periods of renewal, so that the renewals are spread evenly. */
export function startMsOf(count: number): number {
  return renewalMs * Math.ceil(count / startsPerPeriod)
}
