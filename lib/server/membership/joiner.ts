// Joins a cluster: requests admission until it succeeds, then maintains this node's membership, address and role.

import type { Env } from '../../base/env.ts'
import { StrettoError } from '../../base/errors.ts'
import { optionError, optionNamed, optionText } from '../../base/option-text.ts'
import { toPromise } from '../../base/process/to-promise.ts'
import { MachineClient } from '../../client/machine-client.ts'
import type { BootstrappedCluster } from '../../network/bootstrap.ts'
import type { Net } from '../../network/net.ts'
import { haveAllMoved, memberAddresses, otherListedNodes } from '../../node/run/member-addresses.ts'
import type { NodeRuntime } from '../../node/run/node-runtime.ts'
import { markRemoved } from '../../node/run/removed-member.ts'
import type { ProvenNode } from '../../protocol/admin.ts'
import type { MemberKey, Membership } from '../../raft/types.ts'
import { OpenError } from '../../storage/log/errors.ts'
import type { ServerOptions } from '../options/options.ts'
import { proveJoin, requestOfNode } from './join-proof.ts'

export interface ClusterJoinerParts {
  readonly env: Env
  /** For client connections. */
  readonly net: Net
  readonly options: Pick<
    ServerOptions,
    'id' | 'dataDir' | 'advertise' | 'cluster' | 'join' | 'learner' | 'peerSecret' | 'tls'
  > & { readonly others?: readonly string[] }
  /** `host:port` at which this process reaches its own server. */
  readonly ownAddress: () => string
  readonly runtime: () => NodeRuntime | null
  /** Looks for further addresses of members; absent where nothing but the options has them. */
  readonly findAddresses?: (() => Promise<void>) | undefined
  /**
   * Called with the reason why the node is not a member yet; null once it is. `obstacle`: what the others have answered, which may
   * contain their own reasons.
   */
  readonly waitReasonChanged: (reason: string | null, obstacle?: string) => void
  readonly warn: (line: string) => void
  /** Called when the node must stop: it was removed, or an option names another cluster. */
  readonly ended: (error: Error) => void
}

const joinRetryMs = 500
const requestTimeoutMs = 3_000
const maintenanceIntervalMs = 1_000
const placeRetryMs = 100
/** A node without leader contact for this long asks the others whether it is still a member. */
const leaderContactTimeoutMs = 3_000
const emptyMembership: Membership = { voters: [], outgoing: null, learners: [], members: [] }

export class ClusterJoiner {
  readonly #parts: ClusterJoinerParts
  readonly #halt = new AbortController()
  #client: MachineClient | null = null
  #maintenanceStarted = false
  /** The run in which this node was last seen to be a member. A later one may begin with a log that has lost this. */
  #memberIn: NodeRuntime | null = null
  /** The node does not ask a leader of an earlier release for its promotion. */
  #staysLearner: boolean
  /** Why the next machine must not be replaced yet; null once this node has had its place. */
  placeReason: string | null = 'the node does not know its place in the cluster yet'
  #isClusterVerified: boolean
  /** Time of the last leader contact, or of the start. */
  #lastContactAt: number

  constructor(parts: ClusterJoinerParts) {
    this.#parts = parts
    this.#staysLearner = parts.options.learner
    this.#isClusterVerified = parts.options.join.length === 0
    this.#lastContactAt = parts.env.now()
  }

  /** The nodes that this one asks to admit it. */
  get #seeds(): readonly string[] {
    const { options } = this.#parts
    if (options.join.length > 0) return options.join.filter(address => address !== options.advertise)
    return [...otherListedNodes(options).map(([, address]) => address), ...(options.others ?? [])]
  }

  /** Resolves when the leader has admitted this incarnation: with the cluster id and an empty membership. */
  async requestAdmission(incarnation: string, halt: AbortSignal): Promise<BootstrappedCluster> {
    const { id, advertise: address, learner, peerSecret } = this.#parts.options
    const client = this.#connect(this.#seeds)
    const waiting = `waiting to be admitted to the cluster at ${this.#seeds.join(', ')}`
    this.#parts.waitReasonChanged(waiting)
    try {
      for (;;) {
        halt.throwIfAborted()
        try {
          await client.ready(this.#terms)
          const request = { id, incarnation, address, learner }
          const proof = proveJoin(peerSecret, client.clusterId!, client.clusterTime, request)
          const { clusterId, staysLearner } = await client.cluster.join({ ...request, proof }, this.#terms)
          this.#staysLearner ||= staysLearner
          this.#isClusterVerified = true
          return { clusterId, membership: emptyMembership }
        } catch (error) {
          if (!(error instanceof StrettoError)) throw error
          this.#parts.waitReasonChanged(waiting, error.message)
        }
        await this.#pause(joinRetryMs)
      }
    } finally {
      this.#parts.waitReasonChanged(null)
      void client.close()
    }
  }

  /** Whether --cluster names another cluster than that of the data. New nodes, and none, are no cluster. */
  async listsOtherCluster(clusterId: string): Promise<boolean> {
    const client = this.#connect(this.#seeds)
    try {
      await client.ready(this.#terms)
      return client.clusterId !== clusterId
    } catch (error) {
      if (error instanceof StrettoError) return false
      throw error
    } finally {
      void client.close()
    }
  }

  /** Starts to check membership, address and role of this node periodically. */
  startMaintenance(): void {
    if (this.#maintenanceStarted) return
    this.#maintenanceStarted = true
    void this.#maintain()
    void this.#findPlace()
  }

  /** Once ready, the node stays so when another one fails: it does not ask again. */
  async #findPlace(): Promise<void> {
    while (this.placeReason !== null && !this.#halt.signal.aborted) {
      const voters = this.#parts.runtime()?.node.voters
      if (voters !== undefined) {
        const ask = toPromise<string | null>(done => voters.askForPlace(done))
        this.placeReason = await ask.catch((error: Error) => error.message)
      }
      if (this.placeReason !== null) await this.#pause(placeRetryMs)
    }
  }

  close(): void {
    this.#halt.abort(new StrettoError('STOPPED', 'the node has been stopped', { fate: 'not-applied' }))
    void this.#client?.close()
  }

  async #maintain(): Promise<void> {
    while (!this.#halt.signal.aborted) {
      const runtime = this.#parts.runtime()
      try {
        if (runtime !== null) await this.#checkMembership(runtime)
      } catch (error) {
        // The next check tries again: by then the node may have caught up, or the cluster may have a leader.
        if (!(error instanceof StrettoError)) throw error
      }
      await this.#pause(maintenanceIntervalMs)
    }
  }

  async #checkMembership(runtime: NodeRuntime): Promise<void> {
    const { id, advertise } = this.#parts.options
    const { raft } = runtime.node
    const { self, membership, leader, commit } = raft.status
    const now = this.#parts.env.now()
    if (leader !== null) this.#lastContactAt = now
    if (!this.#isClusterVerified) await this.#verifyJoined(runtime)
    else if (leader === null && haveAllMoved(this.#parts.options, membership)) await this.#verifyListed(runtime)
    // Nothing would close a client that is created after the end.
    this.#halt.signal.throwIfAborted()
    const own = membership.members.find(member => member.key === self)
    const isSilent = now - this.#lastContactAt > leaderContactTimeoutMs
    if (isSilent) await this.#parts.findAddresses?.()
    if (own === undefined) {
      // A log that lags may not contain this member yet. Only after it did, its absence means a removal.
      const isLast = raft.membershipAt(commit) === membership && membership.outgoing === null
      if (this.#memberIn === runtime && isLast && wasRemoved(membership, self)) return this.#stopAsRemoved()
      if (!isSilent) return
      // The log of a node that has joined is empty until the leader reaches it, at the address of its admission.
      return this.#announce(runtime)
    }
    this.#memberIn = runtime
    const incarnation = own.incarnation
    if (own.address !== advertise) {
      // Another copy of the data directory may run as this member. Then its peers refuse this one.
      const others = membership.members.filter(({ key }) => key !== self)
      if (others.length > 0 && !others.some(({ key }) => runtime.linkState(key).isUp)) return
      // The log may be old: a member that was removed since would be admitted again.
      await this.#announce(runtime)
    } else if (isSilent) {
      await this.#announce(runtime)
    } else if (runtime.node.voters.isLeaderInCharge) {
      return
    } else if (membership.learners.includes(self) && !this.#staysLearner && runtime.hasCaughtUp) {
      const client = await this.#clientOf(runtime)
      const members = await client.cluster.promoteSelf(id, this.#terms, this.#prove(client, incarnation))
      this.#staysLearner = members.some(member => member.incarnation === incarnation && member.role === 'learner')
    }
  }

  /** The cluster may have removed this node, have forgotten it, or know another address. */
  async #announce(runtime: NodeRuntime): Promise<void> {
    const listed = await this.#stopIfRemoved(runtime)
    if (listed !== this.#parts.options.advertise) await this.#move(runtime, listed !== null)
  }

  /** Tells the cluster the present address of this node, unless the node ends. */
  async #move(runtime: NodeRuntime, isMember = true): Promise<void> {
    this.#halt.signal.throwIfAborted()
    const { id, advertise: address, peerSecret, tls } = this.#parts.options
    const node = { id, incarnation: runtime.metadataStore.metadata.incarnation, address }
    const client = await this.#clientOf(runtime)
    if (isMember && peerSecret === null && tls === null) await client.cluster.move(node, this.#terms)
    else {
      // A known node that joins again, also one that was forgotten, takes its new address with it; that needs a proof, where there is one.
      const request = { ...node, learner: this.#staysLearner }
      const proof = proveJoin(peerSecret, client.clusterId!, client.clusterTime, request)
      const { wasRemoved } = await client.cluster.join({ ...request, proof }, this.#terms)
      if (wasRemoved) return this.#stopAsRemoved()
    }
    this.#parts.warn(`the address of this node in the cluster is now ${address}`)
  }

  /** Stands for a login in a cluster with users. Null without a peer secret: with TLS, the certificate of the node does. */
  #prove(client: MachineClient, incarnation: string): ProvenNode | null {
    const { id, peerSecret } = this.#parts.options
    if (peerSecret === null) return null
    const request = requestOfNode({ id, incarnation })
    return { id, incarnation, proof: proveJoin(peerSecret, client.clusterId!, client.clusterTime, request)! }
  }

  /**
   * For a node without leader contact, which may have been removed while it did not run. Resolves with the address that the
   * cluster has for a member; null for one that it has only forgotten.
   */
  async #stopIfRemoved(runtime: NodeRuntime): Promise<string | null> {
    const { incarnation } = runtime.metadataStore.metadata
    const client = await this.#clientOf(runtime)
    const members = await client.cluster.membersForNode(this.#prove(client, incarnation), this.#terms)
    const own = members.find(member => member.incarnation === incarnation && member.role !== 'waiting')
    // An earlier release forgets no member.
    if (own === undefined && members.every(({ staysLearner }) => staysLearner === undefined)) this.#stopAsRemoved()
    return own?.address ?? null
  }

  #stopAsRemoved(): void {
    const { id } = this.#parts.options
    markRemoved(this.#parts.options.dataDir)
    const text = optionText`${id} has been removed from the cluster: to join again, start it with an empty data directory and --join`
    this.#parts.ended(optionError(text, message => new StrettoError('STOPPED', message, { fate: 'not-applied' })))
    this.close()
  }

  /** Checks that --join names the cluster of the data directory. A member does not need the option. */
  async #verifyJoined(runtime: NodeRuntime): Promise<void> {
    if (!(await this.#isSameCluster(runtime, this.#parts.options.join, 'join'))) return
    this.#parts.warn('this node is already a member: --join has no effect')
    this.#isClusterVerified = true
  }

  /** Tells moved members from another cluster with the same ids in --cluster. A known leader makes this unnecessary. */
  async #verifyListed(runtime: NodeRuntime): Promise<void> {
    const addresses = otherListedNodes(this.#parts.options).map(([, address]) => address)
    await this.#isSameCluster(runtime, addresses, 'cluster')
  }

  /** Stops the node if the option names another cluster than the data directory. False also if nobody answers there. */
  async #isSameCluster(runtime: NodeRuntime, addresses: readonly string[], option: string): Promise<boolean> {
    const client = this.#connect(addresses)
    try {
      await client.ready(this.#terms)
      const own = runtime.metadataStore.metadata.clusterId!
      if (client.clusterId === own) return true
      const named = optionText`${optionNamed(option)} names cluster ${client.clusterId!}`
      const text = optionText`the data directory belongs to cluster ${own}, and ${named}: choose another --data-dir`
      this.#parts.ended(optionError(text, message => new OpenError('foreign-cluster', message)))
      this.close()
      return false
    } catch (error) {
      // All nodes that an option names may have left the cluster, which this node can reach at other addresses.
      if (error instanceof StrettoError) return false
      throw error
    } finally {
      void client.close()
    }
  }

  /**
   * A connected client of this cluster. Another cluster may use the old address of a member, and a client stays with the
   * cluster that answers first: then the next check connects a new one.
   */
  async #clientOf(runtime: NodeRuntime): Promise<MachineClient> {
    this.#client ??= this.#connectToMembers(runtime)
    const client = this.#client
    await client.ready(this.#terms)
    if (client.clusterId === runtime.metadataStore.metadata.clusterId) return client
    this.#client = null
    void client.close()
    throw new StrettoError('UNAVAILABLE', `a node of cluster ${client.clusterId} has answered`, { fate: 'not-applied' })
  }

  /**
   * Connects to the other members, because this node may not know the leader. Includes this node if it is the only
   * member or has moved: then it may lead, and the others know only its old address. Its certificate may be valid only
   * for the advertised address.
   */
  #connectToMembers(runtime: NodeRuntime): MachineClient {
    const { options, ownAddress } = this.#parts
    const { self, membership } = runtime.node.raft.status
    const others = membership.members.filter(({ key }) => key !== self)
    const seeds = membership.members.length === 0 ? this.#seeds : options.join
    const known = [...seeds, ...others.flatMap(memberAddresses(options, membership))]
    const isAtHome = membership.members.some(({ key, address }) => key === self && address === options.advertise)
    if (known.length > 0 && isAtHome) return this.#connect(known)
    // Port 0 cannot be dialled: the operating system chooses another one.
    const own = [ownAddress(), options.advertise].filter(address => !address.endsWith(':0'))
    return this.#connect([...known, ...own, ...(options.others ?? [])])
  }

  #connect(addresses: readonly string[]): MachineClient {
    const { env, net, options } = this.#parts
    const endpoints = addresses.map(address => `ws://${address}`)
    return new MachineClient({ env, net }, endpoints, { name: `node ${options.id}` })
  }

  get #terms() {
    return { timeout: requestTimeoutMs, signal: this.#halt.signal }
  }

  #pause(ms: number): Promise<void> {
    const { signal } = this.#halt
    return new Promise(resolve => {
      const end = (): void => {
        cancel()
        signal.removeEventListener('abort', end)
        resolve()
      }
      const cancel = this.#parts.env.after(ms, end)
      signal.addEventListener('abort', end)
      if (signal.aborted) end()
    })
  }
}

/** A configuration without a wanted number of voters is that of an earlier release, which forgets no member. */
function wasRemoved({ wantedVoters, removed = [] }: Membership, self: MemberKey): boolean {
  return wantedVoters === undefined || removed.includes(self)
}
