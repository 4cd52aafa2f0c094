// One instance of an application as a platform starts it: with an empty disk, an address of its own, and the options
// that all others have. Everything that finds, joins and leaves the cluster is the life cycle of a real process.

import type { Env } from '../../../../lib/base/env.ts'
import { DnsMembers, type FoundMember } from '../../../../lib/cluster/dns/dns-members.ts'
import { findOwnRecord } from '../../../../lib/cluster/dns/own-record.ts'
import { isProvenJoin, needsProofOfMoves } from '../../../../lib/cluster/membership/join-proof.ts'
import type { Readiness } from '../../../../lib/node/status.ts'
import { parseAddress } from '../../../../lib/options/address.ts'
import type { SimCluster } from '../../../../lib/sim/cluster.ts'
import type { SimNode, SimNodeParts } from '../../../../lib/sim/node/sim-node.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import type { SimBucket } from '../object-store.ts'
import { Application, type ApplicationParts, applicationHostOf } from './application.ts'
import { type BackupTerms, backupInto } from './instance-backup.ts'
import { type LocationDefect, setLocationDefect } from './location-defects.ts'
import type { SimulatedDns } from './simulated-dns.ts'

export type Defect = 'credentials' | 'key' | LocationDefect

/** What a deploy can change. */
export interface Release {
  readonly secret: string
  readonly oldSecret: string | null
  readonly waitForInit: boolean
  /** Whether its instances have `--wait-for-backup`. Absent: the case decides. */
  readonly waitForBackup?: boolean
  /** What keeps its instances from using the bucket, for good. */
  readonly defect?: Defect
  /** Its program awaits calls of the store for this long before it listens. Absent: it listens first. */
  readonly startMs?: number | undefined
}

/** The options in which instances of one release may differ. */
export interface Traits {
  readonly zone: string | null
  readonly learner: boolean
  /** Where the instance keeps its backup; null for none. */
  readonly bucket: SimBucket | null
  /** Its disk stays although it has a backup. */
  readonly keepsDisk?: boolean
  readonly waitForBackup?: boolean
  readonly isEncrypted?: boolean
  readonly requirePreparedBackup?: boolean
  /** Absent: the node is the whole process, as with `stretto start`. */
  readonly program?: Pick<ApplicationParts, 'recordWrite' | 'shopRecord'> & { readonly log: (line: string) => void }
  /** Id -> address of the nodes in `--cluster`. Absent: the option names DNS. */
  readonly list?: ReadonlyMap<string, string>
}

export const usualGraceMs = 30_000
const noTraits: Traits = { zone: null, learner: false, bucket: null }
export const firstRelease: Release = { secret: 'the first secret', oldSecret: null, waitForInit: false }
/** The log is compacted early, so that most instances receive a snapshot. */
const limits = { logBytesMax: 8_192, flushAfterMs: 1_000 }

export class Instance {
  readonly node: SimNode
  release: Release
  readonly traits: Traits
  /** Selects its address. */
  number: number
  zone = 0
  /** It has been ready since its last start. A platform does not mind a short time without a leader. */
  wasReady = false
  /** The platform has ended its process, or asked it to end. */
  isStopped = false
  /** Until then, DNS or one of its caches may omit the instance. */
  unlistedUntil = 0
  /** The commit index of the cluster at its last start. */
  commitAtStart = 0
  /** Its process has restored the backup. */
  hasRestored = false
  /** The processes of its application. A new one may start while the last one still stops. */
  #applications: Application[] = []
  /** Why its application has not found its own record in DNS yet. */
  #waitReason: string | null = null
  readonly #cluster: SimCluster
  readonly #dns: SimulatedDns

  constructor(
    cluster: SimCluster,
    dns: SimulatedDns,
    number: number,
    { id, address }: FoundMember,
    release = firstRelease,
    traits = noTraits
  ) {
    this.number = number
    this.release = release
    this.traits = traits
    this.#cluster = cluster
    this.#dns = dns
    // An id may return with its address, on another machine.
    const host = `${id}@${Math.round(cluster.world.now)}`
    const resolver: SimNodeParts['resolver'] = env => dns.resolver(env, cluster.world.random(`dns ${host}`))
    this.node = cluster.add(id, address, { host, limits, resolver, ...this.#partsAt(id, address) })
    if (release.defect === 'credentials') this.expireCredentials()
  }

  /** Call it before the start. */
  limitMembers(membersMax: number): void {
    const { node } = this
    node.limits.membersMax = membersMax
    node.parts = { ...node.parts, options: { ...node.parts.options, mayStandBy: true } }
  }

  get address(): string {
    return this.node.parts.address
  }

  /** Its names in the simulated network. */
  get hosts(): string[] {
    return [this.node.host, this.node.clientHost, applicationHostOf(this.node)]
  }

  /** The latest process of its application; undefined if it has none. */
  get application(): Application | undefined {
    return this.#applications.at(-1)
  }

  get isRunning(): boolean {
    return this.application?.isRunning ?? this.node.processRun !== null
  }

  /** Why its last process has exited by itself; null if it has not. */
  get exitReason(): Error | null {
    return (this.application ?? this.node).exitReason
  }

  /** Its credentials and its key are right. */
  get isSound(): boolean {
    return this.release.defect === undefined && this.traits.bucket?.refusedHosts.has(this.node.host) !== true
  }

  expireCredentials(): void {
    this.traits.bucket!.refusedHosts.add(this.node.host)
  }

  get readiness(): Readiness {
    const supervisor = this.application?.hasNode === false ? null : this.node.supervisor
    return supervisor?.readiness() ?? { ready: false, reasons: [this.#waitReason ?? 'the node does not run'] }
  }

  start(): void {
    this.wasReady = false
    this.isStopped = false
    this.hasRestored = false
    setLocationDefect(this.traits.bucket, this.node.host, this.release.defect)
    this.commitAtStart = this.#cluster.checks.commit
    this.#cluster.memoryNetwork.silent.delete(this.address)
    const { node } = this
    // A node may have taken another id, which `locateNode` then reads from its data directory.
    const [id = node.id] = node.key.split('.').filter(Boolean)
    if (id !== node.id)
      node.parts = { ...node.parts, options: { ...node.parts.options, id, cluster: new Map([[id, this.address]]) } }
    const { program } = this.traits
    if (program === undefined) return node.start()
    const application = new Application({
      node,
      backup: this.#backupTerms,
      locate: env => this.#locate(env),
      lookUp: env => {
        const members = new DnsMembers(this.#dns.cluster, node.parts.resolver!(env))
        return () =>
          members.read().then(
            answer => answer.members.map(({ address }) => address),
            () => []
          )
      },
      recordWrite: program.recordWrite,
      shopRecord: program.shopRecord,
      startMs: this.release.startMs,
      log: line => program.log(`${node.id}: ${line}`)
    })
    this.#applications = [...this.#applications.filter(({ isRunning }) => isRunning), application]
  }

  /** It is left out with host names: an unlisted instance takes its IP address, which the simulated network lacks. */
  async #locate(env: Env): Promise<void> {
    const { node } = this
    if (this.traits.list !== undefined || this.#dns.kind === 'names') return
    const { host } = parseAddress(this.address)
    const machine = {
      hostname: () => 'container',
      localAddresses: () => [host],
      isListening: async () => true,
      addressToward: async () => host
    }
    const sources = { clock: env, machine, resolver: node.parts.resolver!(env) }
    const own = await findOwnRecord(
      this.#dns.cluster,
      { id: undefined, isHeld: false, addresses: [] },
      sources,
      async reason => void (this.#waitReason = reason)
    )
    this.#waitReason = null
    check(own.address === this.address, 'IB1', () => `${node.id} at ${this.address} takes the address ${own.address}`)
  }

  /** SIGTERM, and SIGKILL after the grace period. Resolves when the process has ended. */
  stop(graceMs = usualGraceMs): Promise<void> {
    const { node } = this
    const applications = [...this.#applications]
    this.isStopped = true
    return new Promise((resolve, reject) => {
      const kill = (): void =>
        applications.length === 0 ? node.crash('killed') : applications.forEach(each => each.kill('killed'))
      const cancel = this.#cluster.world.after(graceMs, null, () => resolve(kill()))
      for (const application of applications) application.stop()
      const ended = applications.length === 0 ? node.stop() : Promise.all(applications.map(({ exited }) => exited))
      ended.then(() => resolve(cancel()), reject)
    })
  }

  kill(death: 'killed' | 'power' = 'killed'): void {
    for (const application of this.#applications) application.kill(death)
    this.node.crash(death)
  }

  /** Its processes get no time for `ms`. */
  stall(ms: number): void {
    for (const application of this.#applications) application.stall(ms)
    this.node.stall(ms)
  }

  /** The machine is gone without a word: nothing answers at its address any more. */
  vanish(): void {
    this.isStopped = true
    this.kill('power')
    this.#cluster.memoryNetwork.silent.add(this.address)
  }

  /** The next start has these settings, and the same disk. */
  change(release: Release): void {
    const { node } = this
    this.release = release
    node.parts = { ...node.parts, ...this.#partsAt(node.id, this.address), options: node.parts.options! }
    if (release.defect === 'credentials') this.expireCredentials()
    else this.traits.bucket!.refusedHosts.delete(node.host)
  }

  /** The next start has another address, and the same disk and id. */
  move(number: number, address: string): void {
    this.number = number
    this.node.parts = { ...this.node.parts, address, ...this.#partsAt(this.node.id, address) }
  }

  get #backupTerms(): BackupTerms | null {
    const { bucket, keepsDisk = false, waitForBackup = false, isEncrypted = false } = this.traits
    const key = isEncrypted ? new Uint8Array(32).fill(this.release.defect === 'key' ? 2 : 1) : null
    return bucket && { bucket, waitForBackup, isEphemeral: !keepsDisk, key }
  }

  #partsAt(id: string, advertise: string): Partial<SimNodeParts> {
    const { secret, oldSecret, waitForInit } = this.release
    const { zone, learner, list } = this.traits
    const backup = this.#backupTerms
    const bytesOf = (text: string): Uint8Array => new TextEncoder().encode(text)
    const options = {
      listen: parseAddress(advertise),
      advertise,
      cluster: list ?? new Map([[id, advertise]]),
      dnsCluster: list === undefined ? this.#dns.cluster : null,
      isFirstCluster: false,
      waitForInit,
      zone,
      learner,
      ephemeral: backup?.isEphemeral === true,
      backupTo: backup && 's3://simulated',
      requirePreparedBackup: this.traits.requirePreparedBackup === true,
      peerSecret: bytesOf(secret),
      oldPeerSecret: oldSecret === null ? null : bytesOf(oldSecret),
      tls: null,
      insecure: true
    }
    const admission: SimNodeParts['admission'] = {
      isProvenJoin: (...join) => isProvenJoin(options, ...join),
      needsProofOfMoves: needsProofOfMoves(options)
    }
    return { options, admission, ...(backup && { backup: backupInto(backup) }) }
  }
}
