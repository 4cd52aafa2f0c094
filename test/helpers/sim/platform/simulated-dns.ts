// The records that DNS has for a cluster whose machines come and go.
// They change late, and each node asks a cache of its own.
import type { Env } from '../../../../lib/base/env.ts'
import type { Random } from '../../../../lib/base/random.ts'
import { DnsMembers, type DnsResolver, type FoundMember } from '../../../../lib/cluster/dns/dns-members.ts'
import { type DnsCluster } from '../../../../lib/options/dns-cluster.ts'

interface DnsRecord {
  readonly name: string
  readonly from: number
  until: number
}

/** A change arrives in DNS after up to this time, and at a node after up to this time more. Milliseconds. */
const publishedMsMax = 3_000
const cachedMsMax = 6_000
const failureChance = 0.02

export class SimulatedDns {
  /** `addresses`: A records; `names`: SRV records. */
  readonly kind: 'addresses' | 'names'
  readonly cluster: DnsCluster
  /** The ports of the SRV records of each machine. Among addresses, they are those that a platform adds by itself. */
  readonly #ports: readonly number[]
  readonly #now: () => number
  readonly #random: Random
  readonly #lagBelow: (msMax: number, source: Random) => number
  readonly #records: DnsRecord[] = []
  readonly #healthy: DnsRecord[] = []

  constructor(now: () => number, random: Random, members: number, isSlowest = false) {
    this.#lagBelow = (msMax, source) => (isSlowest ? msMax - 1 : source.below(msMax))
    this.#now = now
    this.#random = random
    this.kind = random.chance(0.5) ? 'addresses' : 'names'
    this.#ports = (this.kind === 'names' ? [[7001], [3000, 7001]] : [[], [0], [3000]])[
      random.below(this.kind === 'names' ? 2 : 3)
    ]!
    this.cluster = { host: 'db.test', port: 7001, statedPort: 7001, members, hasGivenId: false }
  }

  /** What the machine with this number is called. */
  async memberOf(number: number): Promise<FoundMember> {
    const found = new DnsMembers(
      this.cluster,
      this.#resolverOf(() => [this.#nameOf(number)])
    )
    const { members } = await found.read()
    return members[0]!
  }

  /** The machine starts. */
  add(number: number): void {
    this.#publish(this.#records, number, true)
  }

  /** The machine is gone. */
  remove(number: number): void {
    this.#publish(this.#records, number, false)
    this.setHealthy(number, false)
  }

  /** While any machine is healthy, DNS lists only those that are. */
  setHealthy(number: number, isHealthy: boolean): void {
    this.#publish(this.#healthy, number, isHealthy)
  }

  #publish(records: DnsRecord[], number: number, isListed: boolean): void {
    const name = this.#nameOf(number)
    const open = records.find(record => record.name === name && record.until === Number.POSITIVE_INFINITY)
    if ((open !== undefined) === isListed) return
    const at = this.#now() + this.#lagBelow(publishedMsMax, this.#random)
    if (open === undefined) records.push({ name, from: at, until: Number.POSITIVE_INFINITY })
    else open.until = Math.max(open.from, at)
  }

  /** The resolver of one node. */
  resolver(env: Env, random: Random): DnsResolver {
    const cachedMs = this.#lagBelow(cachedMsMax, random)
    const look = (): string[] => {
      const at = this.#now() - cachedMs
      const listed = (records: readonly DnsRecord[]): string[] => [
        ...new Set(records.filter(({ from, until }) => from <= at && at < until).map(({ name }) => name))
      ]
      const healthy = listed(this.#healthy)
      const found = healthy.length > 0 ? healthy : listed(this.#records)
      return found.toSorted(() => random.below(3) - 1)
    }
    const pass = (): Promise<void> => new Promise(resolve => env.after(1 + random.below(20), resolve))
    return this.#resolverOf(look, Math.ceil(cachedMs / 1_000), async () => {
      await pass()
      if (random.chance(failureChance)) throw Object.assign(new Error('queryA ETIMEOUT db.test'), { code: 'ETIMEOUT' })
    })
  }

  #resolverOf(look: () => string[], ttl = 0, answer = (): Promise<void> => Promise.resolve()): DnsResolver {
    const query = async <T>(find: () => T[]): Promise<T[]> => {
      await answer()
      const found = find()
      if (found.length === 0) throw Object.assign(new Error('queryA ENOTFOUND db.test'), { code: 'ENOTFOUND' })
      return found
    }
    const addressesOf = (host: string): string[] => {
      if (host !== this.cluster.host) return ['10.255.0.1']
      return this.kind === 'addresses' ? look() : []
    }
    return {
      resolve4: host => query(() => addressesOf(host).map(address => ({ address, ttl }))),
      resolve6: () => query(() => []),
      resolveSrv: () =>
        query(() => look().flatMap(name => this.#ports.map(port => ({ name, port, priority: 0, weight: 0 })))),
      cancel: () => {}
    }
  }

  #nameOf(number: number): string {
    return this.kind === 'names' ? `n${number}.db.test` : `10.${number >> 16}.${(number >> 8) & 255}.${number & 255}`
  }
}
