// A production node with its log and the key-value machine, on a simulated disk. fast-check chooses the order of its
// disk operations, turns and flushes.
import { readU32, readU64 } from '../../../lib/base/bytes.ts'
import type { Env } from '../../../lib/base/env.ts'
import { Random } from '../../../lib/base/random.ts'
import type { Transport } from '../../../lib/network/transport.ts'
import type { NodeLimits } from '../../../lib/node/limits.ts'
import { Node } from '../../../lib/node/node.ts'
import { encodeWriteResult } from '../../../lib/node/run/write-outcome.ts'
import type { WriteResult } from '../../../lib/node/write-result.ts'
import { blockHeaderBytes, recordOffset } from '../../../lib/protocol/record.ts'
import { defaultConfig } from '../../../lib/raft/config.ts'
import { RaftCore } from '../../../lib/raft/core.ts'
import type { Index, LogId, LogStart } from '../../../lib/raft/types.ts'
import { DirectoryImage } from '../../../lib/sim/disk/directory-image.ts'
import type { SimDisk } from '../../../lib/sim/disk/disk.ts'
import { healthyDisk, noFaults, SimulatedDrive } from '../../../lib/sim/disk/disk-settings.ts'
import { SimTableDirectory } from '../../../lib/sim/disk/sim-table-directory.ts'
import { KvMachine, type KvOptions } from '../../../lib/state/kv/kv-machine.ts'
import { ReplicatedMachine } from '../../../lib/state/replicated-machine.ts'
import { sessionLimits } from '../../../lib/state/session-table.ts'
import { type BootstrapResult, initialLogStart } from '../../../lib/storage/log/create-log.ts'
import { hotBytesMaxDefault, LevelLog } from '../../../lib/storage/log/level-log.ts'
import type { OpenedLog } from '../../../lib/storage/log/log.ts'
import { openMetadata } from '../../../lib/storage/log/metadata/metadata-store.ts'
import { StepRunner } from '../../../lib/storage/lsm/step-runner.ts'
import { RowStore } from '../../../lib/storage/rows/row-store.ts'
import { SimDiskHarness } from '../log/sim-disk-harness.ts'
import { History, RecordingMachine } from '../machine/checked-kv-history.ts'
import { keyOf } from '../raft/raft-cluster.ts'
import type { Arrivals } from '../time/arbitrary-event-order.ts'
import { membershipWith, quickLimits } from './fake-node-parts.ts'

export interface ArbitraryOrderOptions {
  /** Voters; this one is the first. */
  readonly count?: number
  readonly limits?: Partial<NodeLimits>
  readonly kv?: KvOptions
  readonly hotBytesMax?: number
  /** Number of reads that may wait in the core. Others are refused, and requested again. */
  readonly readsWaitingMax?: number
  /** Limit of client sessions. */
  readonly sessionsMax?: number
  readonly transport: (boot: number) => Transport
  readonly changed?: () => void
}

/** One run of the node. After its end it has no further effect. */
export interface NodeRun {
  readonly process: Process
  readonly env: Env
  /** Both are null until the disk has been read. */
  log: LevelLog | null
  node: Node | null
  readonly kv: KvMachine
}

interface Process {
  over: boolean
}

const identity = membershipWith(1).members[0]!

export class ArbitraryOrderNode {
  readonly arrivals: Arrivals
  /** Has the log and the metadata. */
  readonly disk: SimDisk
  /** The files of the state. */
  readonly files = new DirectoryImage()
  readonly history = new History()
  /** Errors that have ended a run. */
  readonly failures: Error[] = []
  /** Warnings about its disk. */
  readonly warnings: string[] = []
  run: NodeRun | null = null
  /** Number of flushes in earlier runs. */
  flushes = 0
  readonly #options: ArbitraryOrderOptions

  constructor(arrivals: Arrivals, options: ArbitraryOrderOptions) {
    this.arrivals = arrivals
    this.#options = options
    this.disk = createDisk(options.count ?? 1)
  }

  get node(): Node | null {
    return this.run?.node ?? null
  }

  /** The last index of the log on disk. */
  get durable(): Index {
    return this.disk.view.last!.index
  }

  start(): void {
    const {
      limits,
      kv,
      sessionsMax = sessionLimits.countMax,
      readsWaitingMax = defaultConfig.readsWaitingMax,
      transport,
      changed = nothing
    } = this.#options
    const process: Process = { over: false }
    const env = this.#env(process)
    const inner = new KvMachine(this.#state(process, env), env, kv)
    const recorded = new RecordingMachine(inner, this.history, upTo => this.#flushing(upTo))
    const machine = new ReplicatedMachine(recorded, { ...sessionLimits, countMax: sessionsMax })
    const run: NodeRun = { process, env, log: null, node: null, kv: inner }
    this.run = run
    this.#openLog(env, machine, (log, opened, bootNumber) => {
      this.warnings.push(...opened.warnings)
      const last = this.disk.view.blockOf(opened.tail.index)?.row.value
      const raft = new RaftCore({
        self: keyOf(1),
        restored: opened.restored,
        config: { ...defaultConfig, readsWaitingMax },
        seed: bootNumber,
        now: env.now()
      })
      const node = new Node({
        env,
        raft,
        log,
        machine,
        transport: transport(bootNumber),
        limits: { ...quickLimits, ...limits },
        lastStamp: last === undefined ? 0 : readU64(last, blockHeaderBytes + recordOffset.time),
        encodeForwardedResult: (result: WriteResult, proposal) =>
          encodeWriteResult(readU32(proposal, recordOffset.term), result),
        raftStatusChanged: changed,
        warn: nothing,
        stateNumber: 1,
        createSnapshotTarget: () => {
          throw new Error('this cluster has no snapshots')
        },
        stateReplaced: nothing,
        failed: fault => this.failures.push(fault)
      })
      run.log = log
      run.node = node
      node.start()
    })
  }

  /** Cuts the power. `kept` chooses how much of the unsynced data has reached the disk. */
  crash(kept: (below: number) => number): void {
    const { run } = this
    if (run === null) return
    this.#count(run)
    this.disk.crash(kept)
    run.process.over = true
    this.run = null
  }

  /** Stops the node, and discards its log and machine. */
  stop(): void {
    this.run?.node?.stop()
    this.crash(() => 0)
  }

  #openLog(env: Env, machine: ReplicatedMachine, then: (log: LevelLog, opened: OpenedLog, boot: number) => void): void {
    const mounted = this.disk.mount(env)
    openMetadata(mounted.metadataSlots(), env, identity, (error, metadata) => {
      if (error !== null) throw error
      const log = new LevelLog({
        level: () => mounted.log(),
        metadata,
        directory: mounted.directory,
        env,
        stateOf: (_base, done) => machine.open((error, { durable }) => done(error, durable)),
        hotBytesMax: this.#options.hotBytesMax ?? hotBytesMaxDefault
      })
      log.open((error, opened) => {
        if (error !== null) throw error
        then(log, opened, metadata.metadata.bootNumber)
      })
    })
  }

  /** The state on disk must never be ahead of the log on disk. */
  #flushing({ index }: LogId): void {
    if (index > this.durable)
      this.warnings.push(`a flush up to ${index}, while the log ends at ${this.durable} on disk`)
  }

  #count({ node }: NodeRun): void {
    this.flushes += node?.counters.flushes ?? 0
  }

  /** The state on disk: its opening and each of its file operations is an event of its own. */
  #state(process: Process, env: Env): RowStore {
    const event =
      (what: string) =>
      (turn: () => void): void => {
        this.arrivals.add(null, `n1: state ${what}`, () => {
          if (!process.over) turn()
        })
      }
    const drive = new SimulatedDrive({ ...healthyDisk }, noFaults(), new Random(0, 'disk'), () => 0)
    const parts = { image: this.files, drive, alive: () => !process.over, issued: nothing, took: nothing }
    return new RowStore({
      env: { ...env, defer: event('opening') },
      directory: () => new SimTableDirectory(parts),
      runner: directory => new StepRunner(directory, event('write'))
    })
  }

  #env(process: Process): Env {
    const env = this.arrivals.env('n1')
    const alive =
      (wake: () => void): (() => void) =>
      () => {
        if (!process.over) wake()
      }
    return { ...env, after: (ms, wake) => env.after(ms, alive(wake)), defer: turn => env.defer(alive(turn)) }
  }
}

/** The start of the log in a cluster of `count` voters. */
export function baseOf(count: number): LogStart {
  return initialLogStart(clusterOf(count))
}

function clusterOf(count: number): BootstrapResult {
  return { clusterId: '0'.repeat(32), membership: membershipWith(count) }
}

/** Returns a disk with an empty log. Its operations take no time, so that each may complete at any moment. */
function createDisk(count: number): SimDisk {
  const harness = new SimDiskHarness(1, { slowFactor: 0 })
  harness.log(null, identity, clusterOf(count))
  harness.crash(true)
  return harness.disk
}

function nothing(): void {}
