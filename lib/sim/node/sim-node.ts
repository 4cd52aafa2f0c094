// A simulated node: a disk that survives restarts, the process on it with the production runtime, and the endpoint for clients.

import { AssertionError } from '../../base/assert.ts'
import { isDiskFull } from '../../base/disk-full.ts'
import type { Env } from '../../base/env.ts'
import { StrettoError } from '../../base/errors.ts'
import type { Random } from '../../base/random.ts'
import type { BootstrappedCluster } from '../../network/bootstrap.ts'
import { MemoryNet, type MemoryNetwork } from '../../network/memory-net.ts'
import { Counters } from '../../node/counters.ts'
import type { DiskSpaceReading } from '../../node/health/disk-space.ts'
import { defaultPriority } from '../../node/health/leadership-transfer.ts'
import { type NodeLimits, nodeLimits } from '../../node/limits.ts'
import type { Node } from '../../node/node.ts'
import { type NodeRuntime, openNodeRuntime } from '../../node/run/node-runtime.ts'
import type { NodeRuntimeParts } from '../../node/run/node-runtime-parts.ts'
import type { RaftCore } from '../../raft/core.ts'
import { type ChainedLogId, type MemberKey, type Membership, memberKey, type NodeId } from '../../raft/types.ts'
import type { ClientService } from '../../server/clients/client-service.ts'
import type { ClientServiceParts } from '../../server/clients/client-service-parts.ts'
import type { ReplicatedMachine } from '../../state/replicated-machine.ts'
import { readIndexedBlock } from '../../storage/log/block-index.ts'
import { OpenError } from '../../storage/log/errors.ts'
import type { Log } from '../../storage/log/log.ts'
import { bitRotKinds } from '../disk/bit-rot.ts'
import type { SimDisk } from '../disk/disk.ts'
import { spaceOf } from '../disk/disk-settings.ts'
import type { PowerCutView } from '../disk/durable-view.ts'
import type { BlockEnd } from '../oracle/log.ts'
import { Violation } from '../oracle/violation.ts'
import { ProcessRun, type Scheduler } from '../world/scheduler.ts'
import { openClientEndpoint } from './client-endpoint.ts'
import { type ExecutionObserver, type ExecutionRecorder, recordExecutions } from './execution-recorder.ts'
import type { MakeMachine } from './machines.ts'

/** How a process dies. `torn`: power failure during a write. */
export type StopKind = 'killed' | 'power' | 'torn'

export interface SimNodeParts {
  readonly id: NodeId
  /** The machine in the simulated network. Absent: named like the node. */
  readonly host?: string
  /** `host:port` for clients and peers. */
  readonly address: string
  /** Addresses of all initial nodes. */
  readonly cluster: ReadonlyMap<NodeId, string>
  readonly secret: Uint8Array
  /** Opens each run, for nodes that find their cluster by themselves. Absent: `cluster` and `comeBack` say where they belong. */
  readonly open?: (parts: NodeRuntimeParts) => Promise<NodeRuntime>
  /** Whom the node admits as a leader. Absent: everybody. */
  readonly admission?: Pick<ClientServiceParts, 'isProvenJoin' | 'needsProofOfMoves'>
  /** Id of the cluster, once it is bootstrapped. */
  readonly clusterId: () => string
  readonly world: Scheduler
  readonly memoryNetwork: MemoryNetwork
  readonly disk: SimDisk
  readonly machine: MakeMachine
  /** Limits that differ from those of production. */
  readonly limits?: Partial<NodeLimits>
  /** It has leases for reads; default false. */
  readonly leaseReads?: boolean
  /** Highest machine version that the first program of the node supports; null for that of the machine. */
  readonly versionMax: number | null
  /** Creates the observer of a machine: of a new run, or of a state that the node builds from its log. */
  readonly executionObserver: (node: SimNode, use: 'serve' | 'restore') => ExecutionObserver
  /** A run of the node began, with this log. */
  readonly runStarted: (node: SimNode, base: ChainedLogId, ends: readonly BlockEnd[]) => void
  /** The consensus core of a new run was created, and has not stepped yet. */
  readonly coreCreated: (core: RaftCore) => void
  /** A run of the node ended, or its whole process. */
  readonly runEnded: (node: SimNode) => void
  /** A line of the node's log. */
  readonly warn: (node: SimNode, line: string) => void
  /** Ends the simulation with an error that is a bug. */
  readonly fail: (error: Error) => void
}

/** After so many disk errors within `failureWindowMs` the process exits, as in production. */
const failuresMax = 3
const failureWindowMs = 60_000
/** Delay of a restart after a full disk. These restarts are not limited. */
const fullDiskRetryMs = 1_000
const joinRetryMs = 200
const emptyMembership: Membership = { voters: [], outgoing: null, learners: [], members: [] }

/** Whether the cluster has admitted this incarnation. If not, requests its admission. */
export type AdmitMember = (incarnation: string) => boolean

export class SimNode {
  readonly id: NodeId
  readonly host: string
  readonly random: Random
  readonly disk: SimDisk
  readonly parts: SimNodeParts
  /** Limits of the node without faults. */
  readonly usualLimits: NodeLimits
  /** Those in force; may be changed while it runs. */
  readonly limits: { -readonly [Name in keyof NodeLimits]: NodeLimits[Name] }
  /** Highest machine version that the next program supports; null for that of the machine. */
  versionMax: number | null
  /** Leader priority from the next start on. */
  priority = defaultPriority
  /** The running process; null if there is none. */
  processRun: ProcessRun | null = null
  env: Env | null = null
  /** Null while the process opens its disk, waits for the bootstrap or restarts the node. */
  runtime: NodeRuntime | null = null
  machine: ExecutionRecorder | null = null
  /** The disk has lost acknowledged data that may not have been restored yet. */
  damaged = false
  /** The disk is lost for good, so the node cannot start again. */
  diskLost = false
  /** Runs that ended with a disk error. */
  failures = 0
  /** Snapshots installed from a leader. */
  snapshots = 0
  /** Member key of the present incarnation; empty until it is known. */
  key: MemberKey = ''
  #clientService: ClientService | null = null
  #faultTimes: number[] = []
  /** As in a server, they outlive the runs of one process. */
  #counters = new Counters()
  #effectsLeft = 0
  #died: () => void = () => {}
  /** Admits the node when its disk is empty; null for an initial node. */
  #admit: AdmitMember | null = null

  constructor(parts: SimNodeParts) {
    this.id = parts.id
    this.host = parts.host ?? parts.id
    this.parts = parts
    this.disk = parts.disk
    this.versionMax = parts.versionMax
    this.random = parts.world.random(this.host)
    // A run is short, so states are compared often.
    this.usualLimits = { ...nodeLimits, hashRecords: 100, hashAfterMs: 1_000, ...parts.limits }
    this.limits = { ...this.usualLimits }
  }

  get node(): Node | null {
    return this.runtime?.node ?? null
  }

  /** The replicated machine around `machine`. */
  get replicated(): ReplicatedMachine | null {
    return this.runtime?.replicatedMachine ?? null
  }

  get log(): Log | null {
    return this.runtime?.log ?? null
  }

  /** What a power failure at this moment would leave on the disk. */
  get durable(): PowerCutView {
    return this.disk.view
  }

  /** The boot number of the present run of the node. */
  get boot(): number {
    return this.runtime?.metadataStore.metadata.bootNumber ?? 0
  }

  /** Starts the process. If it still runs, its earlier disk errors no longer count. */
  start(): void {
    this.#faultTimes = []
    if (this.processRun !== null || this.diskLost) return
    const { world, memoryNetwork, address, admission, warn } = this.parts
    this.#effectsLeft = 0
    this.processRun = new ProcessRun(this.host)
    this.env = world.env(this.processRun, this.random)
    const report = (line: string): void => warn(this, line)
    this.#clientService = openClientEndpoint(this, this.env, memoryNetwork, address, report, admission)
    this.#counters = new Counters()
    this.#open(this.processRun, this.env)
  }

  /** Replaces a lost node by one with an empty disk and a new incarnation. Calls `admit` until it returns true. */
  comeBack(admit: AdmitMember): void {
    this.#admit = admit
    this.diskLost = false
    // Excuses the promises of the lost disk until the new one holds the data again.
    this.damaged = true
    this.start()
  }

  /** Ends the process at once: SIGKILL or a power failure. */
  crash(death: StopKind): void {
    const { processRun } = this
    if (processRun === null) return
    processRun.over = true
    const { settings } = this.disk
    settings.powerCut = death !== 'killed'
    settings.tornChance = death === 'torn' ? 1 : 0.1
    if (death === 'killed') this.parts.memoryNetwork.kill(this.host)
    else this.parts.memoryNetwork.powerOff(this.host)
    this.disk.crash(below => this.random.below(below))
    this.processRun = null
    this.env = null
    this.runtime = null
    this.machine = null
    this.#clientService = null
    this.parts.runEnded(this)
  }

  /** Stalls the process for `ms`. Its timers and messages wait and all run afterwards. */
  stall(ms: number): void {
    const { processRun } = this
    if (processRun !== null) processRun.stalledUntil = Math.max(processRun.stalledUntil, this.parts.world.now + ms)
  }

  /** Ends the run of the node; the next one begins in the same process, `ms` later. False where none runs. */
  endRun(ms: number): boolean {
    const { node, processRun } = this
    if (node === null || processRun === null || node.run.hasEnded) return false
    // An event of the process, so that the checks see the log as it is at the end.
    this.parts.world.after(0, processRun, () => node.stop())
    this.parts.world.after(ms, processRun, () => {
      if (this.node === node) this.#restart(processRun)
    })
    return true
  }

  /** Kills the process at its n-th effect from now on. An effect is a message sent or a write begun. */
  dieAfter(effects: number, died: () => void): void {
    this.#effectsLeft = effects
    this.#died = died
  }

  /** Called before each effect; false if the process is dead and must not make it. */
  beforeEffect(processRun: ProcessRun): boolean {
    if (processRun.over) return false
    if (this.#effectsLeft === 0 || --this.#effectsLeft > 0) return true
    this.crash('killed')
    this.#died()
    return false
  }

  /** Damages the disk of the stopped node in a way that it must detect; false if there is nothing to damage. */
  injectBitRot(amount: number): boolean {
    const kind = bitRotKinds[amount % bitRotKinds.length]!
    return this.disk.injectBitRot(kind, below => this.random.below(below)) !== null
  }

  /** Opens the disk and starts a run of the node. */
  #open(processRun: ProcessRun, env: Env): void {
    const {
      memoryNetwork,
      address,
      cluster,
      secret,
      disk,
      warn,
      fail,
      world,
      coreCreated,
      leaseReads = false,
      open = openNodeRuntime
    } = this.parts
    const mounted = disk.mount(env)
    let recorder: ExecutionRecorder | null = null
    let isEnding = false
    /** Ends this run once; like the server, only after all of it is open. */
    const end = (how: () => void): void => {
      if (isEnding) return
      isEnding = true
      if (this.runtime === null) void opening.then(how, () => {})
      else how()
    }
    const opening = open({
      env,
      net: new MemoryNet(memoryNetwork, env, this.host),
      options: { id: this.id, cluster, advertise: address, peerSecret: secret, priority: this.priority, leaseReads },
      dataDirectory: mounted,
      createMachine: (name, use) => {
        const { hasAmpleSpace } = mounted
        const [stateFile, store] = [mounted.stateFile(name), mounted.state(name)]
        const machine = this.parts.machine({ node: this.id, env, stateFile, store, hasAmpleSpace })
        const created = recordExecutions(machine, this.parts.executionObserver(this, use), this.versionMax)
        if (use === 'restore') return created
        // The key must be known before the first message.
        this.key = memberKey(this.id, disk.view.incarnation)
        recorder = created
        return created
      },
      limits: this.limits,
      counters: this.#counters,
      diskSpace: (): DiskSpaceReading => spaceOf(disk.settings, world.now),
      ...(this.#admit !== null && { join: incarnation => this.#join(env, incarnation) }),
      bootstrapProgress: () => {},
      changed: () => this.#clientService?.broadcastWelcome(),
      failed: error =>
        end(() => {
          if (error instanceof OpenError && error.fault === 'copied') this.#openFailed(processRun, error)
          else this.#failed(processRun, error)
        }),
      stateReplaced: () =>
        end(() => {
          if (!processRun.over) this.snapshots++
          this.#restart(processRun)
        }),
      directoryOutdated: () => end(() => this.#restart(processRun)),
      warn: line => warn(this, line),
      coreCreated,
      halt: new AbortController().signal
    })
    opening
      .then(
        runtime => this.#opened(processRun, runtime, recorder!),
        (error: Error) => this.#openFailed(processRun, error)
      )
      // The first checks of a run may already find a violation.
      .catch(fail)
  }

  /** Requests admission until it is granted, like `stretto start --join`. */
  #join(env: Env, incarnation: string): Promise<BootstrappedCluster> {
    const { clusterId } = this.parts
    return new Promise(resolve => {
      const requestAdmission = (): void => {
        if (this.#admit!(incarnation)) resolve({ clusterId: clusterId(), membership: emptyMembership })
        else env.after(joinRetryMs, requestAdmission)
      }
      requestAdmission()
    })
  }

  #opened(processRun: ProcessRun, runtime: NodeRuntime, recorder: ExecutionRecorder): void {
    if (processRun.over) return
    // What keeps a node in its cluster works with promises.
    processRun.awaits = this.parts.open !== undefined
    this.runtime = runtime
    this.machine = recorder
    const { base, ends } = logOf(this.disk.view)
    this.parts.runStarted(this, base, ends)
    this.#clientService?.broadcastWelcome()
  }

  /**
   * A full disk restarts the node later. A disk that cannot be used, or an incarnation that the cluster has replaced, ends
   * the process with a log line.
   */
  #openFailed(processRun: ProcessRun, error: Error): void {
    if (processRun.over) return
    if (this.#isBug(error)) return this.parts.fail(error)
    if (isDiskFull(error)) return this.#failed(processRun, error)
    this.parts.warn(this, error.message)
    if (error instanceof StrettoError && error.message.includes('members replace')) this.diskLost = true
    this.crash('killed')
  }

  /** Handles an error that ended the run: a disk error restarts the node, up to a limit; a bug ends the simulation. */
  #failed(processRun: ProcessRun, error: Error): void {
    if (processRun.over) return
    if (this.#isBug(error)) return this.parts.fail(error)
    this.parts.warn(this, error.message)
    const { now } = this.parts.world
    this.failures++
    if (isDiskFull(error)) return this.#restart(processRun, fullDiskRetryMs)
    this.#faultTimes = [...this.#faultTimes.filter(at => now - at < failureWindowMs), now]
    this.#restart(processRun)
  }

  /** Some errors never come from a disk, a connection or a peer, and damage never from a disk without a fault. */
  #isBug(error: Error): boolean {
    if ([AssertionError, Violation, TypeError, RangeError, ReferenceError].some(kind => error instanceof kind))
      return true
    return error instanceof StrettoError && error.code === 'CORRUPT' && !this.damaged && !this.disk.hasFailed
  }

  #restart(processRun: ProcessRun, afterMs = 0): void {
    if (processRun.over) return
    const { runtime } = this
    this.runtime = null
    this.machine = null
    this.parts.runEnded(this)
    processRun.awaits = true
    const restart = (): void => {
      if (processRun.over || this.env === null) return
      if (this.#faultTimes.length >= failuresMax) this.crash('killed')
      else this.#open(processRun, this.env)
    }
    const closed = (): void => void this.parts.world.after(afterMs, processRun, restart)
    if (runtime === null) closed()
    else void runtime.close().then(closed)
  }
}

/** The log on disk just after opening, when all of it is durable. */
function logOf(view: PowerCutView): { readonly base: ChainedLogId; readonly ends: readonly BlockEnd[] } {
  const base: ChainedLogId = view.base ?? { index: 0, term: 0, chain: 0 }
  const ends: BlockEnd[] = []
  let previousChain = base.chain
  for (let index = base.index + 1; index <= (view.last?.index ?? 0); ) {
    const found = view.blockOf(index)
    if (found === null) break
    const { info, row } = found
    const { first, count, term, chain } = info
    const block = info.hasMembership ? readIndexedBlock(row.key, previousChain, row.value) : null
    ends.push({ first, index: first + count - 1, term, previousChain, chain, membership: block?.membership ?? null })
    previousChain = chain
    index = first + count
  }
  return { base, ends }
}
