// Simulated machines on which an operator starts nodes with any options, so that several clusters can arise.
import { Client } from '../../../lib/client/kv-client.ts'
import type { DnsResolver } from '../../../lib/cluster/dns/dns-members.ts'
import type { SupervisorOptions } from '../../../lib/cluster/life-cycle/supervisor.ts'
import { MemoryNet } from '../../../lib/network/memory-net.ts'
import { SimCluster } from '../../../lib/sim/cluster.ts'
import { keyValueMachines } from '../../../lib/sim/node/machines.ts'
import type { SimNode } from '../../../lib/sim/node/sim-node.ts'
import { ProcessRun } from '../../../lib/sim/world/scheduler.ts'

export const isReady = (node: SimNode): boolean => node.supervisor?.readiness().ready === true
export const clusterOf = (node: SimNode): string | null => node.runtime?.metadataStore.metadata.clusterId ?? null

export class StartMistakes {
  readonly cluster: SimCluster
  readonly nodes: readonly SimNode[]
  readonly warnings: string[] = []
  /** The options with which all machines name each other. */
  readonly byList: Partial<SupervisorOptions>
  readonly byDns: Partial<SupervisorOptions>
  isDnsDown = false
  /** Called after each event. */
  checkInvariant = (): void => {}
  #clients = 0

  constructor(seed: number, count = 3, delayMsMax = 1) {
    const observer = { warn: (_: unknown, line: string) => void this.warnings.push(line) }
    this.cluster = new SimCluster({ seed, nodes: 0, machine: keyValueMachines, observer, delayMsMax })
    // The checks of consensus assume a single cluster.
    this.cluster.checks.onlyCluster = 'none'
    const parts = { explainsWaiting: true, admission: { isProvenJoin: () => true }, resolver: () => this.#resolver }
    this.nodes = Array.from({ length: count }, (_, at) =>
      this.cluster.add(`n${at + 1}`, `n${at + 1}.db.test:7001`, parts)
    )
    this.byList = { cluster: new Map(this.nodes.map(({ id, parts }) => [id, parts.address])) }
    this.byDns = { dnsCluster: { host: 'db.test', port: 7001, statedPort: 7001, members: count, hasGivenId: true } }
  }

  get #resolver(): DnsResolver {
    const answer = async <T>(records: T[]): Promise<T[]> => {
      if (records.length > 0 && !this.isDnsDown) return records
      throw Object.assign(new Error('the query has failed'), { code: this.isDnsDown ? 'ETIMEOUT' : 'ENOTFOUND' })
    }
    return {
      resolve4: host => answer(host === 'db.test' ? [] : [{ address: '10.0.0.1', ttl: 0 }]),
      resolve6: () => answer([]),
      resolveSrv: () =>
        answer(this.nodes.map(({ id }) => ({ name: `${id}.db.test`, port: 7001, priority: 0, weight: 0 }))),
      cancel: () => {}
    }
  }

  /** Ends the process if one runs, and starts another. Without options, the node names no other. */
  start(node: SimNode, options: Partial<SupervisorOptions> = {}): void {
    node.crash('killed')
    node.parts = { ...node.parts, cluster: new Map([[options.id ?? node.id, node.parts.address]]), options }
    node.start()
  }

  async serve(node: SimNode, options: Partial<SupervisorOptions> = {}): Promise<void> {
    this.start(node, options)
    await this.until(`${node.id} is ready`, () => isReady(node))
  }

  /** Runs the node alone, and ends it. With `stores`, it stores its id under the key `owner`. */
  async tryAlone(node: SimNode, stores: boolean): Promise<void> {
    await this.serve(node)
    if (stores) await this.call(node, db => db.put('owner', node.id))
    await this.pass(2_000)
    node.crash('killed')
  }

  wipe(node: SimNode): void {
    node.crash('killed')
    node.disk.wipe()
  }

  async call<T>(node: SimNode, use: (db: Client) => Promise<T>): Promise<T> {
    const { world, memoryNetwork } = this.cluster
    const name = `client ${++this.#clients}`
    const env = world.env(Object.assign(new ProcessRun(name), { awaits: true }), world.random(name))
    const parts = { env, net: new MemoryNet(memoryNetwork, env, name) }
    const db = new Client<string>(parts, [`ws://${node.parts.address}`], { timeout: 30_000 })
    let isOver = false
    const result = use(db).finally(() => void db.close())
    void Promise.allSettled([result]).then(() => (isOver = true))
    await this.until('a call has ended', () => isOver)
    return result
  }

  pass(ms: number, isOver = (): boolean => false): Promise<boolean> {
    return this.cluster.runAsync(ms, () => {
      this.checkInvariant()
      return isOver()
    })
  }

  async until(event: string, isSo: () => boolean): Promise<void> {
    if (isSo() || (await this.pass(60_000, isSo)) || isSo()) return
    const states = this.nodes.map(node => node.exitReason?.message ?? node.supervisor?.readiness().reasons.join('; '))
    throw new Error(`it takes more than a minute until ${event}:\n${states.join('\n')}`)
  }
}
