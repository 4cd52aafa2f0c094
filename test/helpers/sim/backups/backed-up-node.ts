// A simulated node with a continuous backup: the production life cycle, uploader and restore on a simulated disk.

import { withEncryption } from '../../../../lib/backup/objects/encrypted-store.ts'
import type { BackupPace } from '../../../../lib/backup/pace.ts'
import { ColdStart } from '../../../../lib/backup/start/cold-start.ts'
import { BackupUploader } from '../../../../lib/backup/upload/uploader.ts'
import type { Env } from '../../../../lib/base/env.ts'
import { toPromise } from '../../../../lib/base/process/to-promise.ts'
import { type RunParts, Supervisor } from '../../../../lib/cluster/life-cycle/supervisor.ts'
import { MemoryNet, type MemoryNetwork } from '../../../../lib/network/memory-net.ts'
import { nodeLimits } from '../../../../lib/node/limits.ts'
import { silentLog } from '../../../../lib/node/run/log.ts'
import type { NodeRuntime } from '../../../../lib/node/run/node-runtime.ts'
import type { BeginLog } from '../../../../lib/node/run/node-runtime-parts.ts'
import type { StateDisk } from '../../../../lib/offline/state-directory.ts'
import { readPageContent } from '../../../../lib/protocol/kv/read-page.ts'
import type { CommandOwner } from '../../../../lib/protocol/record.ts'
import { everything } from '../../../../lib/sim/checks/replica-contents.ts'
import { type MountedDisk, SimDisk } from '../../../../lib/sim/disk/disk.ts'
import { latinTextOf } from '../../../../lib/sim/latin-text.ts'
import { keyValueMachines, type SimMachine } from '../../../../lib/sim/node/machines.ts'
import { usualNodeOptions } from '../../../../lib/sim/node/sim-node.ts'
import { ProcessRun, type Scheduler } from '../../../../lib/sim/world/scheduler.ts'
import type { ScanPage } from '../../../../lib/state/state-machine.ts'
import { storedVersionOf } from '../../../../lib/state/switch.ts'
import type { BackupKeys, FillRandom } from '../../../../lib/storage/backup/encryption.ts'
import { Tally } from '../../machine/counting-machine.ts'
import { memoryMachines } from '../memory-machines.ts'
import type { SimBucket } from '../object-store.ts'

/** What all clusters of a run share. */
export interface BackupWorld {
  readonly world: Scheduler
  readonly network: MemoryNetwork
  readonly bucket: SimBucket
  readonly machine: CommandOwner
  readonly pace: BackupPace
  readonly keepMs: number
  /** What a node gets when it starts. */
  keys: BackupKeys
  readonly fillRandom: FillRandom
  readonly wallTime: () => number
  readonly log: (line: string) => void
}

/** Creates the data directory as an operator would, in place of `restoreFromBackup`. */
export type ManualStart = (disk: StateDisk) => BeginLog

export interface BackedUpNodeParts {
  readonly id: string
  readonly host: string
  readonly cluster: ReadonlyMap<string, string>
  readonly manualStart: ManualStart | null
}

export function newDisk({ world }: BackupWorld, name: string): SimDisk {
  return new SimDisk({ random: part => world.random(`disk ${name} ${part}`), now: () => world.now })
}

export function stateDiskOf(mounted: MountedDisk, env: Env): StateDisk {
  const state = (name: string) => ({ env, rows: () => mounted.state(name), file: () => mounted.stateFile(name) })
  return { directory: mounted.directory, state }
}

export class BackedUpNode {
  readonly parts: BackedUpNodeParts
  readonly disk: SimDisk
  runtime: NodeRuntime | null = null
  uploader: BackupUploader | null = null
  /** Why the node does not serve yet. */
  waitReason = ''
  /** The error that has ended the node. */
  failure: Error | null = null
  /** The secret by which the backup knows this node from its next start. */
  peerSecret: Uint8Array | null = null
  /** How far the wall clock of this node is ahead. */
  clockErrorMs = 0
  readonly warnings: string[] = []
  readonly #shared: BackupWorld
  #process: ProcessRun | null = null
  #machine: SimMachine | null = null
  #tally = new Tally()
  #starts = 0

  constructor(shared: BackupWorld, parts: BackedUpNodeParts) {
    this.#shared = shared
    this.parts = parts
    this.disk = newDisk(shared, parts.host)
  }

  start(): void {
    if (this.#process !== null) return
    const { world, bucket, pace, keepMs, keys, fillRandom } = this.#shared
    const wallTime = (): number => this.#shared.wallTime() + this.clockErrorMs
    this.#process = new ProcessRun(this.parts.host)
    const env = {
      ...world.env(this.#process, world.random(`${this.parts.host} ${++this.#starts}`)),
      wallClock: wallTime
    }
    const requests = new AbortController()
    this.uploader = new BackupUploader({
      env,
      store: withEncryption(bucket.connect(env, requests.signal), keys, fillRandom),
      requests,
      access: { reading: null, probe: () => Promise.resolve() },
      pace,
      wallTime,
      options: { keepMs, advertise: this.parts.cluster.get(this.parts.id)!, peerSecret: this.peerSecret },
      runtime: () => this.runtime,
      machine: () => this.#machine,
      warn: line => this.#warn(line),
      completed: () => {}
    })
    this.uploader.start()
    this.#supervise(env)
  }

  crash(): void {
    if (this.#process === null) return
    this.#process.over = true
    this.#shared.network.kill(this.parts.host)
    this.disk.crash(() => 0)
    this.#process = this.runtime = this.uploader = null
    this.waitReason = ''
  }

  /** Crashes, and keeps nothing of its disk. */
  loseDisk(): void {
    this.crash()
    this.disk.copyFrom(newDisk(this.#shared, `${this.parts.host} ${this.#starts}`))
  }

  /** Stops in order, but without handing over leadership, which the caller may do before. */
  async stop(): Promise<void> {
    await this.uploader?.stop()
    this.crash()
  }

  /** How often the node has restored the backup itself. */
  get restores(): number {
    return this.warnings.filter(line => line.startsWith('restored the data')).length
  }

  /** The names of the writes that the state has. */
  async content(): Promise<Set<string>> {
    if (this.#shared.machine === 'application')
      return new Set(JSON.parse(Buffer.from(this.#tally.query()).toString()) as string[])
    const source = this.runtime!.machine.scan(everything)
    const { bytes } = await toPromise<ScanPage>(done => source.page(67_108_864, done))
    source.close()
    return new Set(readPageContent(bytes).entries.map(({ key }) => latinTextOf(key)))
  }

  #warn(line: string): void {
    if (this.warnings.at(-1) !== line) this.#shared.log(`${this.parts.host}: ${line}`)
    this.warnings.push(line)
  }

  #supervise(env: Env): void {
    const { id, host, cluster } = this.parts
    const net = new MemoryNet(this.#shared.network, env, host)
    const advertise = cluster.get(id)!
    const failed = (error: Error): void => void (this.failure = error)
    const supervisor = new Supervisor({
      env,
      options: { ...usualNodeOptions, id, cluster, advertise, peerSecret: null },
      log: { ...silentLog, error: facts => failed((facts as { err: Error }).err) },
      warn: line => this.#warn(line),
      clientNet: () => net,
      ownAddress: () => advertise,
      prepareRun: () => Promise.resolve(this.#runParts(env, net, origin)),
      checkFounder: () => {},
      markRemoved: () => {},
      waitForSpace: () => Promise.resolve(),
      changed: phase => {
        this.runtime = supervisor.runtime
        this.waitReason = phase.name === 'restoring' ? phase.reason : ''
      },
      ended: failed
    })
    const { bucket, pace, wallTime, keys, fillRandom } = this.#shared
    const halt = new AbortController().signal
    const origin: ColdStart = new ColdStart({
      env,
      store: withEncryption(bucket.connect(env, halt), keys, fillRandom),
      options: {
        id,
        restoreFromBackup: true,
        ...(this.#shared.machine === 'application' && { machineVersionMax: storedVersionOf(1, true) })
      },
      pace,
      wallTime,
      halt,
      warn: line => this.#warn(line),
      waits: reason => supervisor.restores(reason),
      runtime: () => this.runtime,
      restart: run => supervisor.restart(run, 'restore')
    })
    origin.start()
    env.defer(() => void supervisor.start().catch(failed))
  }

  #runParts(env: Env, net: MemoryNet, origin: ColdStart): RunParts {
    const { id, manualStart } = this.parts
    const mounted = this.disk.mount(env)
    const disk = stateDiskOf(mounted, env)
    return {
      env,
      net,
      dataDirectory: mounted,
      ...(manualStart === null ? origin.runParts(disk, false) : { beginLog: manualStart(disk) }),
      createMachine: (name, use) => {
        const tally = new Tally()
        const make = this.#shared.machine === 'key-value' ? keyValueMachines : memoryMachines(() => tally)
        const made = make({
          node: id,
          env,
          store: mounted.state(name),
          stateFile: mounted.stateFile(name),
          hasAmpleSpace: () => true
        })
        if (use === 'serve') [this.#machine, this.#tally] = [made, tally]
        return made.machine
      },
      limits: { ...nodeLimits, flushAfterMs: 1_000, logBytesMax: 6_000, hashRecords: 20 },
      changed: () => {}
    }
  }
}
