// The addresses of other nodes that the options of a node name, directly or through DNS.
import type { Env } from '../../base/env.ts'
import type { ServerOptions } from '../../options/options.ts'
import { type DnsAnswer, DnsMembers, type DnsResolver, noAnswer } from './dns-members.ts'

type NamingOptions = Pick<ServerOptions, 'advertise' | 'cluster' | 'join' | 'dnsCluster'>

/** The addresses at which a node looks for its cluster. */
export class NamedAddresses {
  /** The addresses in the last DNS answer, without this node; empty if the options have no DNS name. */
  inDns: readonly string[] = []
  /** Called after each answer of DNS. */
  onResolved = (): void => {}
  readonly #options: NamingOptions
  readonly #dns: DnsMembers | null

  constructor(env: Pick<Env, 'now'>, options: NamingOptions, resolver: DnsResolver | undefined) {
    const { dnsCluster } = options
    this.#options = options
    this.#dns = dnsCluster && new DnsMembers(dnsCluster, resolver, undefined, () => env.now())
  }

  /** The addresses in the options and in the last DNS answer, without that of this node. */
  get all(): readonly string[] {
    const { advertise, cluster, join } = this.#options
    return [...new Set([...cluster.values(), ...join, ...this.inDns])].filter(address => address !== advertise)
  }

  /** Reads DNS. Rejects if a query fails; `inDns` then stays as it is. */
  async resolve(): Promise<DnsAnswer> {
    const answer = (await this.#dns?.read()) ?? noAnswer
    this.inDns = answer.members.map(({ address }) => address).filter(address => address !== this.#options.advertise)
    this.onResolved()
    return answer
  }

  /** Reads DNS, and resolves with `all`. While DNS does not answer, the last addresses are the best that is known. */
  async refresh(): Promise<readonly string[]> {
    await this.resolve().catch(() => {})
    return this.all
  }

  close(): void {
    this.#dns?.cancel()
  }
}
