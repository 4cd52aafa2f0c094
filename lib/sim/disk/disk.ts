// The disk of one simulated node. It outlives the processes of the node and injects disk faults.
import type { Env } from '../../base/env.ts'
import type { FileSystem } from '../../base/process/file-system.ts'
import type { Random } from '../../base/random.ts'
import type { DataDirectory } from '../../node/run/data-directory.ts'
import type { StateFile } from '../../state/application/state-file.ts'
import { AtomicStateFile } from '../../storage/files/atomic-state-file.ts'
import { FileDirectory } from '../../storage/log/directory.ts'
import type { LogLimits } from '../../storage/log/level-log.ts'
import { FileSlots } from '../../storage/log/metadata/file-slots.ts'
import type { JobRunner } from '../../storage/lsm/jobs.ts'
import { StepRunner } from '../../storage/lsm/step-runner.ts'
import type { TableDirectory } from '../../storage/lsm/table-directory.ts'
import { type StateLimits, stateLimits } from '../../storage/rows/limits.ts'
import { RowStore } from '../../storage/rows/row-store.ts'
import { applyBitRot, type BitRot, type BitRotKind } from './bit-rot.ts'
import { DataDirectoryImage } from './data-directory-image.ts'
import type { DirectoryImage, FileImage } from './directory-image.ts'
import { type DiskFaultCounts, type DiskSettings, healthyDisk, noFaults, SimulatedDrive } from './disk-settings.ts'
import { PowerCutView } from './durable-view.ts'
import { SimDatabase } from './sim-database.ts'
import { SimFileSystem } from './sim-file-system.ts'
import { SimLevel } from './sim-level.ts'
import { type SlotImage } from './sim-slots.ts'
import { SimTableDirectory, type SimTableDirectoryParts } from './sim-table-directory.ts'

export interface SimDiskParts {
  /** A random stream for each part of the disk, so that they do not influence each other. */
  readonly random: (part: 'log' | 'states' | 'slots' | 'directory') => Random
  /** Virtual time, milliseconds. */
  readonly now: () => number
  readonly settings?: Partial<DiskSettings>
  /** Called after each started write, where the process may be killed. */
  readonly issued?: () => void
  /** Absent: those of production. */
  readonly limits?: DiskLimits
}

/** The limits of what a node keeps on its disk. */
export interface DiskLimits {
  readonly state: StateLimits
  readonly log: LogLimits
  /** The maximum number of rows that the database of the log returns in one step. */
  readonly logRowsMax: number
}

const productionLimits: DiskLimits = { state: stateLimits, log: {}, logRowsMax: Number.POSITIVE_INFINITY }

/** The disk as one process sees it. */
export interface MountedDisk extends DataDirectory {
  /** Its paths are relative to the data directory. */
  readonly fileSystem: FileSystem
  readonly logLimits: LogLimits
  /** The state in the directory of this name, not opened. */
  state(name: string): RowStore
  /** Returns the state file of a machine in memory. */
  stateFile(name: string): StateFile
  /** Whether there is space for optional data. */
  readonly hasAmpleSpace: () => boolean
}

/** Holds the log, metadata and states of one node, with what is durable and what a power failure would lose. */
export class SimDisk {
  readonly settings: DiskSettings
  /** Number of faults that took effect. */
  readonly faultCounts: DiskFaultCounts = noFaults()
  readonly view: PowerCutView
  readonly #issued: () => void
  readonly #limits: DiskLimits
  readonly #drives: {
    readonly log: SimulatedDrive
    readonly states: SimulatedDrive
    readonly slots: SimulatedDrive
    readonly directory: SimulatedDrive
  }
  /** The content, which may be corrupt while the node is stopped. */
  log = new SimDatabase()
  #files = new DataDirectoryImage()
  #logCorrupt = false
  /** Rejected writes that a node may repeat later. */
  #repeatable = 0
  /** Number of crashes. Everything mounted before the last one is invalid. */
  #crashes = 0

  constructor({ random, now, settings, issued, limits = productionLimits }: SimDiskParts) {
    this.#limits = limits
    this.settings = { ...healthyDisk, ...settings }
    this.#issued = issued ?? (() => {})
    const drive = (part: 'log' | 'states' | 'slots' | 'directory'): SimulatedDrive =>
      new SimulatedDrive(this.settings, this.faultCounts, random(part), now)
    this.#drives = { log: drive('log'), states: drive('states'), slots: drive('slots'), directory: drive('directory') }
    this.view = new PowerCutView(this.log, this.slots)
  }

  get states(): Map<string, DirectoryImage> {
    return this.#files.states
  }

  get stateFiles(): Map<string, DirectoryImage> {
    return this.#files.stateFiles
  }

  get slots(): SlotImage {
    return this.#files.slots
  }

  /** The names of the directories in the data directory. */
  get names(): Set<string> {
    return this.#files.names
  }

  /**
   * The writes that the disk has rejected. Merges and directory removals do not count, since a node retries them later.
   */
  get rejectedWrites(): number {
    return this.#drives.log.rejectedWrites - this.#repeatable
  }

  /** The disk for one process. Its pending operations end with `ofProcess`, or with the next crash. */
  mount(ofProcess: Env): MountedDisk {
    this.#logCorrupt = false
    const crashes = this.#crashes
    const alive = (): boolean => this.#crashes === crashes
    const after: Env['after'] = (ms, wake) => ofProcess.after(ms, () => (alive() ? wake() : undefined))
    const env: Env = { ...ofProcess, after }
    const issued = this.#issued
    const { log, directory, states } = this.#drives
    const mergeRejected = (writes: number): void => void (this.#repeatable += writes)
    const removalRejected = (): void => void this.#repeatable++
    const files = this.#files
    const fileSystem = new SimFileSystem({ image: files, drives: this.#drives, env, alive, issued, removalRejected })
    return {
      fileSystem,
      prepare: done => directory.later(env, directory.syncMs, () => done(directory.ioError())),
      log: () => new SimLevel({ database: this.log, drive: log, env, alive, issued, rowsMax: this.#limits.logRowsMax }),
      logLimits: this.#limits.log,
      metadataSlots: () => new FileSlots('memory', fileSystem),
      directory: new FileDirectory('.', fileSystem),
      state: name => {
        const image = files.contentOf('states', name)
        return createSimState({ image, drive: states, limits: this.#limits.state, env, alive, issued, mergeRejected })
      },
      stateFile: name => {
        files.contentOf('stateFiles', name)
        return new AtomicStateFile(`${name}/machine`, fileSystem, { ...env, defer: turn => states.later(env, 0, turn) })
      },
      hasAmpleSpace: () => this.settings.space === 'ample'
    }
  }

  /** The process is killed, or the power fails if `powerCut` is set. Also works if no process is running. */
  crash(random: (below: number) => number): void {
    this.#crashes++
    const { powerCut, tornChance } = this.settings
    this.faultCounts['lost-writes'] += this.log.crash(random, powerCut)
    if (!powerCut) return
    const { lost, torn } = this.#files.cutPower(random, tornChance)
    this.faultCounts['lost-writes'] += lost
    this.faultCounts.torn += torn
  }

  /** Corrupts the content of a stopped node; null if there is nothing of this kind. */
  injectBitRot(kind: BitRotKind, random: (below: number) => number): BitRot | null {
    const own = { log: this.log, states: this.states, slots: this.slots, view: this.view }
    const corruption = applyBitRot({ ...own, logCorrupt: this.#logCorrupt }, kind, random)
    if (corruption === null) return null
    this.faultCounts['bit-rot']++
    if (corruption.to > 0) this.#logCorrupt = true
    return corruption
  }

  /** An operation has failed, or data have changed. */
  get hasFailed(): boolean {
    const { faultCounts } = this
    return faultCounts['io-error'] + faultCounts['read-error'] + faultCounts['bit-rot'] > 0
  }

  /** Whether a sector of a state cannot be read any more. */
  get hasLostSector(): boolean {
    return this.#stateFiles().some(file => file.hasLostSector)
  }

  /** Makes one sector of a state unreadable, also while the node runs; false if there is none. */
  loseSector(random: (below: number) => number): boolean {
    const files = this.#stateFiles()
    if (files.length === 0) return false
    files[random(files.length)]!.loseSector(random)
    return true
  }

  #stateFiles(): readonly FileImage[] {
    return [...this.states.values()].flatMap(({ files }) => [...files.values()]).filter(({ bytes }) => bytes.length > 0)
  }

  /** Copies another disk, as a power failure would leave it now. Its node may run; that of this disk does not. */
  copyFrom(other: SimDisk): void {
    this.#crashes++
    this.log = new SimDatabase()
    this.log.durable = other.log.durable.clone()
    this.#files = other.#files.copy()
    this.view.show(this.log, this.slots)
  }

  /** Deletes everything. What was mounted is invalid. */
  wipe(): void {
    this.#crashes++
    this.log = new SimDatabase()
    this.#files = new DataDirectoryImage()
    this.view.show(this.log, this.slots)
    this.faultCounts['wiped-disk']++
  }
}

interface SimStateParts extends Omit<SimTableDirectoryParts, 'took'> {
  readonly limits: StateLimits
  /** The Env of the process that uses the state. */
  readonly env: Env
  /** Called when the disk has rejected this many writes of a merge, which the tree repeats later. */
  readonly mergeRejected: (writes: number) => void
}

/** The production storage engine on this simulated directory, not opened. */
function createSimState(parts: SimStateParts): RowStore {
  const { env, drive, limits, mergeRejected } = parts
  /** Duration of the file operations since the last pause. */
  let owedMs = 0
  /** The manifest is saved for a write or for a merge. */
  let savesMerge = false
  const steps = (directory: TableDirectory): JobRunner => {
    const pause = (next: () => void): void => {
      const ms = owedMs + drive.settings.stateStepMs
      owedMs = 0
      drive.later(env, ms, () => {
        const [before, isMerge] = [drive.rejectedWrites, savesMerge]
        next()
        if (isMerge) mergeRejected(drive.rejectedWrites - before)
      })
    }
    const runner = new StepRunner(directory, pause, limits)
    return {
      run: (job, done, progressed) => {
        if (job.kind !== 'save') savesMerge = job.kind !== 'write'
        runner.run(job, done, progressed)
      },
      close: done => runner.close(done)
    }
  }
  return new RowStore({
    env: {
      after: (ms, wake) => env.after(ms, wake),
      defer: turn => drive.later(env, drive.readMs, turn)
    },
    directory: () =>
      new SimTableDirectory({
        ...parts,
        took: ms => {
          owedMs += ms
        }
      }),
    runner: steps,
    limits
  })
}
