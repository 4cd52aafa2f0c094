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
const startsPerPeriod = 500
/** Without a limit, the connections on a slow machine would time out faster than they open. */
const concurrentStarts = 8
const checkMsMax = 30_000

export class FleetInstance {
  readonly #members: { readonly client: FleetClient; readonly check: Check }[] = []

  /** The processes of a real fleet do not start together, so each client begins at a random time. */
  async start({ endpoints, build }: FleetTarget, count: number, holding: Holding): Promise<void> {
    const now = performance.now()
    const times = Array.from({ length: count }, () => now + Math.random() * startMsOf(count))
    const starts = times.toSorted((a, b) => a - b).entries()
    const startInSequence = async (): Promise<void> => {
      for (const [at, time] of starts) {
        await sleep(Math.max(0, time - performance.now()))
        const endpoint = endpoints[at % endpoints.length]!
        const client = build === undefined ? connectEtcd(endpoint) : await connectStretto(build, endpoints)
        this.#members.push({ client, check: await client[holding]() })
      }
    }
    await Promise.all(Array.from({ length: concurrentStarts }, startInSequence))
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
