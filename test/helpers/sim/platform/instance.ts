// One instance of an application as a platform starts it: with an empty disk, an address of its own, and the options
// that all others have. Everything that finds, joins and leaves the cluster is the life cycle of a real process.

import type { FoundMember } from '../../../../lib/cluster/dns/dns-members.ts'
import { isProvenJoin, needsProofOfMoves } from '../../../../lib/cluster/membership/join-proof.ts'
import type { Readiness } from '../../../../lib/node/status.ts'
import { parseAddress } from '../../../../lib/options/address.ts'
import type { SimCluster } from '../../../../lib/sim/cluster.ts'
import type { SimNode, SimNodeParts } from '../../../../lib/sim/node/sim-node.ts'
import type { SimBucket } from '../object-store.ts'
import { backupInto } from './instance-backup.ts'
import type { SimulatedDns } from './simulated-dns.ts'

/** What a deploy can change. */
export interface Release {
  readonly secret: string
  readonly oldSecret: string | null
  readonly waitForInit: boolean
}

/** The options in which instances of one release may differ. */
export interface Traits {
  readonly zone: string | null
  readonly learner: boolean
  /** Where an ephemeral instance keeps its backup; null for an instance that is not ephemeral. */
  readonly bucket: SimBucket | null
  readonly waitForCopy?: boolean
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
  readonly release: Release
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

  get readiness(): Readiness {
    return this.node.supervisor?.readiness() ?? { ready: false, reasons: ['the process does not run'] }
  }

  start(): void {
    this.wasReady = false
    this.isStopped = false
    this.commitAtStart = this.#cluster.checks.commit
    this.#cluster.memoryNetwork.silent.delete(this.address)
    const { node } = this
    // A node may have taken another id, which `locateNode` then reads from its data directory.
    const [id = node.id] = node.key.split('.').filter(Boolean)
    if (id !== node.id)
      node.parts = { ...node.parts, options: { ...node.parts.options, id, cluster: new Map([[id, this.address]]) } }
    node.start()
  }

  /** SIGTERM, and SIGKILL after the grace period. Resolves when the process has ended. */
  stop(graceMs = usualGraceMs): Promise<void> {
    const { node } = this
    this.isStopped = true
    return new Promise((resolve, reject) => {
      const cancel = this.#cluster.world.after(graceMs, null, () => resolve(node.crash('killed')))
      node.stop().then(() => resolve(cancel()), reject)
    })
  }

  /** The machine is gone without a word: nothing answers at its address any more. */
  vanish(): void {
    this.isStopped = true
    this.node.crash('power')
    this.#cluster.memoryNetwork.silent.add(this.address)
  }

  /** The next start has another address, and the same disk and id. */
  move(number: number, address: string): void {
    this.number = number
    this.node.parts = { ...this.node.parts, address, ...this.#partsAt(this.node.id, address) }
  }

  #partsAt(id: string, advertise: string): Partial<SimNodeParts> {
    const { secret, oldSecret, waitForInit } = this.release
    const { zone, learner, bucket, waitForCopy, list } = this.traits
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
      ephemeral: bucket !== null,
      copyTo: bucket && 's3://simulated',
      peerSecret: bytesOf(secret),
      oldPeerSecret: oldSecret === null ? null : bytesOf(oldSecret),
      tls: null,
      insecure: true
    }
    const admission: SimNodeParts['admission'] = {
      isProvenJoin: (...join) => isProvenJoin(options, ...join),
      needsProofOfMoves: needsProofOfMoves(options)
    }
    return { options, admission, ...(bucket && { backup: backupInto(bucket, waitForCopy) }) }
  }
}
