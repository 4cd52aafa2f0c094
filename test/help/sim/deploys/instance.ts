// One instance of a cluster, as a platform starts it: with an empty disk, an address of its own, and the options that all others have. What
// finds, joins and keeps its cluster is that of a real process.
import { StrettoError } from '../../../../lib/base/errors.ts'
import { MemoryNet } from '../../../../lib/network/memory-net.ts'
import { depart } from '../../../../lib/node/run/departure.ts'
import type { NodeRuntime } from '../../../../lib/node/run/node-runtime.ts'
import type { NodeRuntimeParts } from '../../../../lib/node/run/node-runtime-parts.ts'
import { buildReadiness } from '../../../../lib/server/http/build-status.ts'
import type { Readiness } from '../../../../lib/server/http/status.ts'
import { findAddresses } from '../../../../lib/server/membership/dns-place.ts'
import { isProvenJoin, needsProofOfMoves } from '../../../../lib/server/membership/join-proof.ts'
import { ClusterJoiner } from '../../../../lib/server/membership/joiner.ts'
import { openMember } from '../../../../lib/server/membership/open-member.ts'
import { parseAddress } from '../../../../lib/server/options/address.ts'
import type { FoundMember } from '../../../../lib/server/options/dns-cluster.ts'
import type { SimCluster } from '../../../../lib/sim/cluster.ts'
import type { SimNode } from '../../../../lib/sim/node/sim-node.ts'
import type { SimulatedDns } from './simulated-dns.ts'

const peerSecret = new TextEncoder().encode('a secret of simulated peers')
/** The log is compacted early, so that most instances receive a snapshot. */
const limits = { logBytesMax: 65_536, flushAfterMs: 1_000 }

export class Instance {
  readonly number: number
  readonly node: SimNode
  /** Why the process has ended by itself; null while it has not. */
  ended: Error | null = null
  readonly #cluster: SimCluster
  readonly #dns: SimulatedDns
  readonly #options
  readonly #halt = new AbortController()
  #joiner: ClusterJoiner | null = null
  #hasCluster = false
  #waitReasons: readonly string[] = []

  constructor(cluster: SimCluster, dns: SimulatedDns, number: number, { id, address }: FoundMember) {
    this.number = number
    this.#cluster = cluster
    this.#dns = dns
    const options = {
      id,
      listen: parseAddress(address),
      advertise: address,
      dataDir: '/dev/null',
      cluster: new Map<string, string>(),
      others: [] as readonly string[],
      join: [],
      learner: false,
      dnsCluster: dns.cluster,
      wantedVoters: dns.cluster.members,
      peerSecret,
      oldPeerSecret: null,
      tls: null,
      insecure: true
    }
    this.#options = options
    const admission = {
      isProvenJoin: (...join: Parameters<typeof isProvenJoin> extends [unknown, ...infer Join] ? Join : never) =>
        isProvenJoin(options, ...join),
      needsProofOfMoves: needsProofOfMoves(options)
    }
    this.node = cluster.add(id, address, { open: parts => this.#open(parts), admission, limits })
  }

  start(): void {
    this.node.start()
  }

  get readiness(): Readiness {
    const placeReason = this.#joiner?.placeReason ?? null
    return buildReadiness({ runtime: this.node.runtime, reasons: this.#waitReasons, placeReason })
  }

  /** The platform asks the process to end. Resolves when it has. */
  async stop(): Promise<void> {
    this.#halt.abort(new StrettoError('STOPPED', 'the node has been stopped', { fate: 'not-applied' }))
    this.#joiner?.close()
    const { env, node } = this.node
    if (env !== null && node !== null) await new Promise<void>(resolve => depart(env, node, resolve))
    this.node.crash('killed')
    this.#cluster.memoryNetwork.kill(this.#clientHost)
  }

  /** The machine is gone without a word: nothing answers at its address any more. */
  vanish(): void {
    this.node.crash('power')
    this.#cluster.memoryNetwork.powerOff(this.#clientHost)
    this.#cluster.memoryNetwork.silent.add(this.#options.advertise)
  }

  /** Its connections as a client of other nodes, which are not those between nodes. */
  get #clientHost(): string {
    return `${this.node.host} as a client`
  }

  async #open(parts: NodeRuntimeParts): Promise<NodeRuntime> {
    const { env, warn } = parts
    const search = { env, resolver: this.#dns.resolver(env, this.#cluster.world.random(`dns ${this.node.id}`)) }
    const runtime = (): NodeRuntime | null => this.node.runtime
    const joiner = (this.#joiner ??= new ClusterJoiner({
      env,
      net: new MemoryNet(this.#cluster.memoryNetwork, env, this.#clientHost),
      options: this.#options,
      ownAddress: () => this.#options.advertise,
      runtime,
      findAddresses: findAddresses(search, this.#options, runtime),
      waitReasonChanged: (reason, obstacle) => {
        this.#waitReasons = reason === null ? [] : [`${reason}: ${obstacle ?? ''}`]
      },
      warn,
      ended: error => {
        this.ended = error
      }
    }))
    const opened = await openMember({
      ...search,
      options: this.#options,
      joiner,
      hasCluster: () => Promise.resolve(this.#hasCluster),
      waits: reason => {
        this.#waitReasons = [reason]
      },
      waitingForCluster: () => {},
      run: () => ({
        ...parts,
        bootstrapProgress: waiting => {
          this.#waitReasons = waiting.map(({ id, reason }) => `waiting for ${id}: ${reason}`)
        }
      }),
      halt: this.#halt.signal
    })
    this.#hasCluster = true
    this.#waitReasons = []
    env.defer(() => joiner.startMaintenance())
    return opened
  }
}
