// The tasks that run while a data directory is open and belongs to no cluster: reading DNS, the bootstrap, and requests
// for admission. They carry out the actions of the life cycle, and report nothing once the search is over.

import type { BackupVacancy } from '../../backup/lease/backup-vacancy.ts'
import type { Env } from '../../base/env.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import { markOf } from '../../base/machine-mark.ts'
import { sleep } from '../../base/process/sleep.ts'
import { toPromise } from '../../base/process/to-promise.ts'
import type { MachineClient } from '../../client/machine-client.ts'
import { Bootstrap, type BootstrappedCluster } from '../../network/bootstrap.ts'
import type { BootstrapPlan } from '../../network/bootstrap-plan.ts'
import type { Net } from '../../network/net.ts'
import { type ClusterEntry, noSecret } from '../../node/run/node-runtime-parts.ts'
import type { NamedAddresses } from '../dns/named-addresses.ts'
import {
  askAsNode,
  type ClusterAccess,
  type ClusterAccessOptions,
  nodeRequestTimeoutMs,
  otherClusterError
} from '../membership/cluster-access.ts'
import type { Standing } from '../membership/upkeep.ts'
import type { DiscoveryOptions } from './discovery.ts'
import type { LifeEvent } from './events.ts'

interface SearchTasksParts {
  readonly env: Env
  /** For links between nodes. */
  readonly net: Net
  readonly options: ClusterAccessOptions & Pick<DiscoveryOptions, 'dnsCluster'>
  readonly entry: ClusterEntry
  readonly addresses: NamedAddresses
  readonly access: ClusterAccess
  readonly standing: Standing
  /** If the cluster is full, the application may use it as a client while this node waits for admission. */
  readonly mayStandBy: boolean
  /** Throws if this node must not take part in the creation of a cluster. */
  readonly checkFounder: () => void
  readonly warn?: (line: string) => void
  readonly report: (event: LifeEvent<never>) => void
  /** Lets the opening of the data directory continue, or fail. */
  readonly settle: (outcome: Promise<void>) => void
}

/** A node that joins starts with this empty membership, and learns the real one from the log of the leader. */
const noMembers = { voters: [], outgoing: null, learners: [], members: [] }

/** The asynchronous work of one search for a cluster. */
export class SearchTasks {
  readonly #parts: SearchTasksParts
  readonly #over = new AbortController()
  #bootstrap: Bootstrap | null = null
  /**
   * Kept from one request for admission to the next: on a busy machine, finding the leader takes most
   * of a request's time.
   */
  #client: MachineClient | null = null

  constructor(parts: SearchTasksParts) {
    this.#parts = parts
  }

  resolve(afterMs: number): void {
    this.#run(afterMs, () =>
      this.#parts.addresses.resolve().then(
        answer => ({ kind: 'resolved', answer }),
        (error: Error) => ({ kind: 'unresolved', fault: error.message })
      )
    )
  }

  readBackup(backup: BackupVacancy, afterMs: number): void {
    this.#run(afterMs, async () => ({ kind: 'backup-read', vacancy: await backup.read() }))
  }

  checkEnd(backup: BackupVacancy, clusterId: string): void {
    this.#run(0, async () => ({ kind: 'end-checked', hasEnded: await backup.hasEnded(clusterId) }))
  }

  lapseInit(number: number, afterMs: number): void {
    this.#run(afterMs, () => Promise.resolve({ kind: 'init-lapsed', number }))
  }

  follow(plan: BootstrapPlan): void {
    const { env, net, options, entry, standing, checkFounder } = this.#parts
    const { id, advertise: listen, peerSecret, oldPeerSecret: oldSecret } = options
    try {
      if (plan.founders.has(id)) checkFounder()
    } catch (error) {
      return this.fail(error as Error)
    }
    if (this.#bootstrap !== null) return this.#bootstrap.follow(plan)
    const { incarnation, boot } = entry
    const identity = { env, id, incarnation, boot, machine: [1, 1], secret: peerSecret ?? noSecret, oldSecret } as const
    const traits = { ...markOf(options), ...(standing.staysLearner && ({ staysLearner: true } as const)) }
    this.#bootstrap = new Bootstrap(
      {
        ...identity,
        traits,
        net,
        listen,
        log: this.#parts.warn,
        surveyed: survey => this.#report({ kind: 'surveyed', survey })
      },
      plan
    )
    this.#bootstrap.start((error, cluster) =>
      error === null ? this.#report({ kind: 'agreed', cluster }) : this.fail(error)
    )
  }

  join(at: readonly string[], expected: string | null, afterMs: number): void {
    const { env, access, entry, standing, mayStandBy } = this.#parts
    this.#run(afterMs, async () => {
      const node = { incarnation: entry.incarnation, learner: standing.staysLearner, mayStandBy }
      try {
        const { clusterId, staysLearner, isDeferred } = await access.join(
          await this.#connect(at, expected),
          node,
          this.#over.signal
        )
        if (isDeferred === true || standing.stoodByAt !== null) standing.stoodByAt = env.now()
        if (isDeferred === true) return { kind: 'deferred', clusterId }
        standing.staysLearner ||= staysLearner
        standing.isClusterVerified = true
        return { kind: 'admitted', cluster: { clusterId, membership: noMembers } }
      } catch (error) {
        if (!(error instanceof StrettoError)) throw error
        if (error.code === 'CONDITION_FAILED' && (await this.#isIdTaken()))
          return { kind: 'id-taken', suffix: entry.incarnation.slice(0, 4) }
        return { kind: 'refused', obstacle: error.message }
      }
    })
  }

  /**
   * Whether another member already has the id of this node. Ids from DNS are derived from addresses, so this happens if
   * a member once had the address of this node, and has kept its id when it moved.
   */
  async #isIdTaken(): Promise<boolean> {
    const { access, entry, options } = this.#parts
    const client = this.#client
    if (client === null || options.dnsCluster?.hasGivenId !== false) return false
    const terms = { timeout: nodeRequestTimeoutMs, signal: this.#over.signal }
    const sender = access.prove(client, entry.incarnation)
    const members = await askAsNode(client, { op: 'members', sender }, terms).catch(() => [])
    return members.some(({ id, address }) => id === options.id && address !== options.advertise)
  }

  /** @param expected - The id of the cluster, null for any. */
  async #connect(at: readonly string[], expected: string | null): Promise<MachineClient> {
    const client = (this.#client ??= this.#parts.access.connect(at))
    try {
      await client.ready({ timeout: nodeRequestTimeoutMs, signal: this.#over.signal })
      if (expected !== null && client.clusterId !== expected) throw otherClusterError(client)
      return client
    } catch (error) {
      this.#client = null
      void client.close()
      throw error
    }
  }

  /** Stops dialling all other addresses. A standby that kept doing so would cause more load than a member does. */
  endBootstrap(): void {
    this.#bootstrap?.close(() => {})
    this.#bootstrap = null
  }

  enter(cluster: BootstrappedCluster, isNew: boolean): void {
    const { entry } = this.#parts
    this.#end(() => (isNew ? entry.create(cluster) : entry.join(cluster)))
  }

  /** Ends the search with an error, unless it is already over. */
  fail(error: Error): void {
    this.#end(() => Promise.reject(error))
  }

  /**
   * Ends the search. The bootstrap keeps answering until `outcome` has stored the agreed membership, so that the other
   * founders cannot agree on a different one meanwhile.
   */
  #end(outcome: () => Promise<void>): void {
    if (this.#over.signal.aborted) return
    this.#over.abort(new StrettoError('STOPPED', 'the search for a cluster is over', { fate: 'not-applied' }))
    void this.#client?.close()
    const bootstrap = this.#bootstrap
    const finish = async (): Promise<void> => {
      try {
        await outcome()
      } finally {
        if (bootstrap !== null) await toPromise(done => bootstrap.close(done))
      }
    }
    this.#parts.settle(finish())
  }

  #run(afterMs: number, task: () => Promise<LifeEvent<never>>): void {
    const paused = afterMs > 0 ? sleep(this.#parts.env, afterMs, this.#over.signal) : Promise.resolve()
    paused
      .then(() => this.#over.signal.throwIfAborted())
      .then(task)
      .then(event => this.#report(event))
      .catch((error: Error) => this.fail(error))
  }

  #report(event: LifeEvent<never>): void {
    if (!this.#over.signal.aborted) this.#parts.report(event)
  }
}
