// The composition root of a node: connects its runs, client connections and HTTP on one port, and stops it in order.
import { EventEmitter, once } from 'node:events'
import { join } from 'node:path'
import type { Cancel } from '../base/env.ts'
import { StrettoError } from '../base/errors.ts'
import { readFileSystemSpace } from '../base/process/file-system-space.ts'
import type { Guard } from '../base/process/guard.ts'
import { realEnv } from '../base/process/real-env.ts'
import { RequestMemory } from '../base/request-memory.ts'
import { errorText } from '../base/usage-error.ts'
import type { Link } from '../network/net.ts'
import type { WsNet } from '../network/ws-net.ts'
import { Counters } from '../node/counters.ts'
import { CrashMarker } from '../node/run/crash-marker.ts'
import { depart } from '../node/run/departure.ts'
import { FileDataDirectory } from '../node/run/file-data-directory.ts'
import { checkFilesInPlace, refuseVanished, vanishedError } from '../node/run/files-in-place.ts'
import { type NodeLog, OperatorWarnings } from '../node/run/log.ts'
import type { NodeRuntime } from '../node/run/node-runtime.ts'
import { type NodeRuntimeHooks, NodeSupervisor } from '../node/run/node-supervisor.ts'
import { errorAtEnd } from '../node/run/removed-member.ts'
import type { NodeId } from '../raft/types.ts'
import type { StateMachine } from '../state/state-machine.ts'
import { canConvert } from '../storage/files/convert-state.ts'
import { hotBytesMaxDefault } from '../storage/log/level-log.ts'
import type { ClientConnection } from './clients/client-connection.ts'
import { ClientService } from './clients/client-service.ts'
import { RequestObservers } from './clients/request-observers.ts'
import { welcomeOf } from './clients/welcome.ts'
import { logActivity } from './debug-log.ts'
import { HealthLog, introduceNode, logRole } from './health-log.ts'
import { leaderId, peerStatesOf } from './http/build-status.ts'
import { NodeBackend } from './http/node-backend.ts'
import { NodeReport } from './http/node-report.ts'
import type { NodeStatus, Readiness } from './http/status.ts'
import { createKvMachine } from './kv-server-machine.ts'
import { AutoCompaction } from './maintenance/auto-compaction.ts'
import { Ballast, ballastBytesFor } from './maintenance/ballast.ts'
import { type ClusterCopy, openClusterCopy } from './maintenance/cluster-copy.ts'
import { DiskMonitor } from './maintenance/disk-monitor.ts'
import { LastBackup } from './maintenance/last-backup.ts'
import { LimitsInForce } from './maintenance/limits-in-force.ts'
import { StateMaintenance } from './maintenance/state-maintenance.ts'
import { AwaitedInit } from './membership/awaited-init.ts'
import { findAddresses, type PlacedOptions } from './membership/dns-place.ts'
import { isProvenJoin, needsProofOfMoves, refuseOpenCluster } from './membership/join-proof.ts'
import { ClusterJoiner } from './membership/joiner.ts'
import { openMember } from './membership/open-member.ts'
import { NodePort } from './node-port.ts'
import { NodeTls } from './node-tls.ts'
import { heldId } from './options/dns-cluster.ts'
import { memoryShare, type ServerOptions } from './options/options.ts'
import type { ReloadableOptions } from './options/reload.ts'
import type { ServerMachine } from './server-machine.ts'

/** The events of a node. */
export interface ServerEvents {
  /** The known leader has changed; null if there is none. */
  readonly leader: (id: NodeId | null) => void
  /** This node has stopped because of an error. */
  readonly ended: (error: Error) => void
}

/** A node as its process controls it. */
export type Server = Pick<
  NodeServer,
  'address' | 'ready' | 'ended' | 'status' | 'readiness' | 'metrics' | 'applyOptions' | 'stop'
>

/**
 * Listens and opens the data directory. Resolves when the node runs, or when it begins to wait for other nodes. `halt` stops a
 * start that is under way: this then rejects once everything is closed.
 * @throws OpenError if the directory cannot be used, a system error if the address cannot, the reason of `halt`
 */
export async function startServer(options: ServerOptions, log: NodeLog, halt?: AbortSignal): Promise<Server> {
  halt?.throwIfAborted()
  const server = new NodeServer(options, log, folder => createKvMachine(folder, options, log))
  const stop = (): void => void server.stop()
  halt?.addEventListener('abort', stop)
  try {
    await server.start()
    return server
  } catch (error) {
    throw halt?.aborted === true ? halt.reason : error
  } finally {
    halt?.removeEventListener('abort', stop)
  }
}

/** A node with any state machine. */
export class NodeServer {
  /** Resolves with the reason when the node has stopped because of an error. */
  readonly ended: Promise<Error>
  /** Resolves when the node serves for the first time. */
  readonly ready: Promise<void>
  readonly #options: PlacedOptions
  readonly #log: NodeLog
  readonly #machineFactory: (folder: string) => ServerMachine
  readonly #env = realEnv()
  readonly #counters = new Counters()
  readonly #events = new EventEmitter()
  readonly #tls: NodeTls
  readonly #port: NodePort
  readonly #clientService: ClientService
  readonly #observers: RequestObservers
  readonly #joiner: ClusterJoiner
  readonly #awaitedInit = new AwaitedInit(() => this.status())
  readonly #report: NodeReport
  readonly #limits: LimitsInForce
  readonly #diskMonitor: DiskMonitor
  readonly #stateMaintenance = new StateMaintenance(this.#env)
  readonly #autoCompaction: AutoCompaction
  readonly #copy: ClusterCopy | null
  readonly #supervisor: NodeSupervisor
  readonly #healthLog: HealthLog
  #stopActivityLog: Cancel = () => {}
  #machine: ServerMachine | null = null
  readonly #warnings: OperatorWarnings
  #waitReasons: readonly string[] = []
  #obstacle = ''
  #isLive = true
  /** True from the first run on: the data directory then belongs to a cluster. */
  #hasData = false
  readonly #backend: NodeBackend
  #leader: NodeId | null = null
  /** Aborts when the node stops or has ended by itself. */
  readonly #halt = new AbortController()
  #stopped: Promise<void> | null = null

  constructor(options: ServerOptions, log: NodeLog, make: (folder: string) => ServerMachine) {
    this.ended = once(this.#events, 'ended').then(([error]) => error as Error)
    // Where the node belongs may change while it waits for its cluster.
    this.#options = { ...options, others: [], wantedVoters: options.dnsCluster?.members ?? null }
    this.#log = log
    this.#machineFactory = make
    this.#limits = new LimitsInForce(options)
    this.#warnings = new OperatorWarnings(this.#env, log)
    const common = {
      env: this.#env,
      log,
      options: this.#options,
      runtime: () => this.runtime,
      machine: () => this.#machine,
      warn: (line: string) => this.#warnings.warn(line),
      halt: this.#halt.signal
    }
    const { dataDir, ballastBytes } = options
    this.#diskMonitor = new DiskMonitor({
      ...common,
      readSpace: async () => {
        await this.#checkFiles()
        return readFileSystemSpace(dataDir)
      },
      createReserve: size => new Ballast(this.#env, dataDir, ballastBytes ?? ballastBytesFor(size)),
      changed: () => this.#limits.boundLog(this.#diskMonitor.level),
      reclaim: () => this.#stateMaintenance.reclaim()
    })
    this.#tls = new NodeTls(common)
    this.#autoCompaction = new AutoCompaction({ ...common, node: () => this.runtime?.node ?? null }, options.history)
    this.#observers = new RequestObservers(common)
    const memory = new RequestMemory(this.#env, memoryShare(options, Number.POSITIVE_INFINITY))
    this.#clientService = new ClientService({
      ...common,
      memory,
      observers: this.#observers,
      welcome: () => welcomeOf(options.id, this.runtime),
      waitReasons: () => (this.#obstacle === '' ? this.readiness().reasons : this.#waitReasons),
      reportCorruption: fault => {
        common.warn(fault.message)
        this.runtime?.node.reportStateDamage(fault)
      },
      revision: () => this.#machine?.revision() ?? 0,
      users: () => this.#machine?.users ?? null,
      isProvenJoin: (...join) => isProvenJoin(options, ...join),
      needsProofOfMoves: needsProofOfMoves(options)
    })
    const lastBackup = new LastBackup(dataDir, log)
    this.#copy = openClusterCopy({ ...common, lastBackup, waits: reason => this.#waits([reason]) })
    const reported = {
      ...common,
      observers: this.#observers,
      clientService: this.#clientService,
      lastBackup
    }
    this.#report = new NodeReport({
      ...reported,
      counters: this.#counters,
      waitReasons: () => this.#waitReasons.map(reason => reason + this.#obstacle),
      placeReason: () => this.#joiner.placeReason,
      diskMonitor: this.#diskMonitor,
      stateMaintenance: this.#stateMaintenance,
      copy: this.#copy?.uploader ?? null,
      tls: this.#tls
    })
    this.#backend = new NodeBackend({
      ...reported,
      memory,
      node: this,
      report: this.#report,
      awaitedInit: this.#awaitedInit,
      isLive: () => this.#isLive
    })
    this.#port = new NodePort({ ...common, tls: this.#tls, backend: this.#backend })
    this.applyOptions(options)
    this.#joiner = new ClusterJoiner({
      ...common,
      net: this.dialNet(),
      findAddresses: findAddresses(common, this.#options, () => this.runtime),
      ownAddress: () => this.ownAddress,
      waitReasonChanged: (reason, obstacle) => this.#waits(reason === null ? [] : [reason], obstacle),
      ended: error => this.#end(error)
    })
    this.#supervisor = new NodeSupervisor({
      ...common,
      open: hooks => this.#openRuntime(hooks),
      opened: () => {
        this.#hasData = true
        this.#joiner.startMaintenance()
        this.#changed()
      },
      waitReasonsChanged: reasons => this.#waits(reasons),
      waitForSpace: () => this.#diskMonitor.waitForSpace(),
      ended: error => this.#end(errorAtEnd(dataDir, error))
    })
    this.#healthLog = new HealthLog({
      ...common,
      readiness: () => this.readiness(),
      peers: () => peerStatesOf(this.runtime),
      introduction: () => introduceNode(options, this.address)
    })
    this.ready = this.#healthLog.ready
  }

  #end(error: Error): void {
    this.#isLive = false
    // The run of a member that was removed would go on, and answer with its last state.
    this.#halt.abort(error)
    void this.#supervisor.close()
    this.#waits([errorText(error)])
    this.#events.emit('ended', error)
  }

  /** Null while the node restarts, before the cluster is created and after the end. */
  get runtime(): NodeRuntime | null {
    return this.#supervisor.current
  }

  async #openRuntime({ waitingForCluster, ...hooks }: NodeRuntimeHooks): Promise<NodeRuntime> {
    const { dataDir } = this.#options
    if (this.#hasData) await checkFilesInPlace(dataDir)
    const refuseAgain = (): void => {
      if (this.#hasData) throw vanishedError(dataDir)
    }
    const crashMarker = new CrashMarker(this.#env, dataDir)
    const runtime = await openMember({
      env: this.#env,
      options: this.#options,
      joiner: this.#joiner,
      hasCluster: async () => this.#hasData || (await heldId(dataDir)) !== undefined,
      waits: reason => this.#waits([reason]),
      waitingForCluster: () => {
        refuseAgain()
        waitingForCluster()
      },
      run: () => ({
        ...hooks,
        ...(this.#options.waitForInit && { awaitInit: this.#awaitedInit.waits }),
        env: this.#env,
        net: this.#port.peerNet,
        dataDirectory: new FileDataDirectory(dataDir, { hotBytesMax: memoryShare(this.#options, hotBytesMaxDefault) }),
        crashMarker,
        limits: this.#limits.limits,
        counters: this.#counters,
        diskSpace: () => this.#diskMonitor.space,
        ...(this.#copy && { beginLog: this.#copy.beginLog }),
        createMachine: (state, use) => this.#makeMachine(join(dataDir, state), use),
        changed: () => this.#changed(),
        warn: line => this.#warnings.warn(line),
        creatingCluster: () => {
          refuseAgain()
          refuseVanished(dataDir)
          refuseOpenCluster(this.#options)
        }
      }),
      halt: this.#halt.signal
    })
    crashMarker.opened()
    return runtime
  }

  /** `obstacle`: of the only reason. Other nodes that wait do not hear it: theirs would contain it, and so on. */
  #waits(reasons: readonly string[], obstacle?: string): void {
    ;[this.#waitReasons, this.#obstacle] = [reasons, obstacle === undefined ? '' : `: ${obstacle}`]
    // Clients that wait for this node report it when their time is over.
    if (this.runtime === null) this.#clientService.broadcastWelcome()
  }

  /** Called each second. The next run then reports why it cannot begin, or converts a state for which there was no space. */
  async #checkFiles(): Promise<void> {
    const { runtime } = this
    if (runtime === null) return
    const { dataDir } = this.#options
    await checkFilesInPlace(dataDir).catch((error: Error) => runtime.node.fail(error))
    const { unconverted } = runtime
    if (unconverted !== null && (await canConvert(join(dataDir, unconverted)))) this.#supervisor.convertStateOf(runtime)
  }

  /** `host:port` it listens at. */
  get address(): string {
    return this.#port.address
  }

  /** `host:port` at which this process reaches its own server. */
  get ownAddress(): string {
    return this.#port.ownAddress
  }

  status(): NodeStatus {
    return this.#report.status()
  }

  readiness(): Readiness {
    return this.#report.readiness()
  }

  metrics(): Promise<string> {
    return this.#report.metrics()
  }

  /** Applies the options that can change at run time. */
  applyOptions(options: ReloadableOptions): void {
    const { history, slowMs, tls } = options
    this.#tls.apply(tls)
    this.#observers.slowLog.slowMs = slowMs === 0 ? Number.POSITIVE_INFINITY : slowMs
    this.#autoCompaction.history = history
    this.#limits.applyOptions(options, this.#diskMonitor.level)
  }

  /** Rejects once all that it has opened is closed again. */
  async start(): Promise<void> {
    const { signal } = this.#halt
    try {
      signal.throwIfAborted()
      await this.#port.listen()
      signal.throwIfAborted()
      await this.#diskMonitor.start()
      signal.throwIfAborted()
      await this.#supervisor.begin()
      signal.throwIfAborted()
      await this.#port.acceptClients(link => this.#clientService.accept(link))
      signal.throwIfAborted()
    } catch (error) {
      await this.stop()
      throw error
    }
    this.#autoCompaction.start()
    this.#copy?.uploader.start()
    this.#healthLog.start()
    this.#stopActivityLog = logActivity(this.#env, this.#log, () => this.#report.counters())
    this.#observers.traffic.start()
  }

  /** Transfers leadership, completes accepted requests and closes the node. */
  stop(): Promise<void> {
    this.#stopped ??= this.#stop()
    return this.#stopped
  }

  async #stop(): Promise<void> {
    this.#halt.abort(new StrettoError('STOPPED', 'the node has been stopped', { fate: 'not-applied' }))
    // The reason of a node that has ended by itself stays.
    if (this.#isLive) this.#waitReasons = ['the node stops']
    this.#healthLog.stop()
    this.#stopActivityLog()
    this.#observers.traffic.stop()
    this.#port.close()
    this.#joiner.close()
    this.#autoCompaction.stop()
    this.#tls.stop()
    await this.#diskMonitor.stop()
    const runtime = this.runtime
    if (runtime !== null) await new Promise<void>(resolve => depart(this.#env, runtime.node, resolve))
    await this.#copy?.uploader.stop()
    // Disconnects the clients before the databases close, so that they switch to another node.
    this.#clientService.close()
    await this.#backend.close()
    await this.#supervisor.close()
    this.#stateMaintenance.stop()
    this.#clientService.close()
    await this.#port.disconnect()
  }

  #makeMachine(folder: string, use: 'serve' | 'restore'): StateMachine {
    const inUse = this.#machineFactory(folder)
    if (use === 'restore') return inUse.machine
    this.#machine = inUse
    this.#stateMaintenance.setMachine(inUse)
    return inUse.machine
  }

  /** Accepts a client in this process. */
  accept(link: Link): ClientConnection {
    return this.#clientService.accept(link)
  }

  on<Name extends keyof ServerEvents>(event: Name, listener: ServerEvents[Name]): void {
    this.#events.on(event, listener)
  }

  #changed(): void {
    const { runtime } = this
    if (runtime === null) return
    const leader = leaderId(runtime)
    logRole(this.#log, runtime.node.raft.status, leader)
    this.#clientService.broadcastWelcome()
    if (leader === this.#leader) return
    this.#leader = leader
    // Outside of the turn of the node, for which an error of a listener would be a fault.
    setImmediate(() => this.#events.emit('leader', leader))
  }

  /** See `OwnNode`. */
  get endReason(): string | null {
    return this.#isLive ? null : `this node has ended: ${this.#waitReasons.join('; ')}`
  }

  /** See `OwnNode`. */
  get otherAddresses(): readonly string[] {
    const { advertise, cluster, join, others } = this.#options
    return [...cluster.values(), ...join, ...others].filter(address => address !== advertise)
  }

  /** See `OwnNode`. */
  get guard(): Guard {
    return this.#port.guard
  }

  /** For clients in this process. */
  dialNet(): WsNet {
    return this.#port.dialNet()
  }
}
