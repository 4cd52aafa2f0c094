// A simulated disk in virtual time, with calls that wait for the result.
import type { Done } from '../../../lib/base/env.ts'
import { Random } from '../../../lib/base/random.ts'
import { SimDisk, type SimDiskParts } from '../../../lib/sim/disk/disk.ts'
import type { DiskSettings } from '../../../lib/sim/disk/disk-settings.ts'
import type { SimLevel } from '../../../lib/sim/disk/sim-level.ts'
import { createLog } from '../../../lib/storage/log/create-log.ts'
import { LevelLog } from '../../../lib/storage/log/level-log.ts'
import { type LevelOperation, synced, toCallback, unsynced } from '../../../lib/storage/log/leveldb.ts'
import type { OpenedLog } from '../../../lib/storage/log/log.ts'
import { type MetadataStore, openMetadata } from '../../../lib/storage/log/metadata/metadata-store.ts'
import type { ReadAppliedId } from '../../../lib/storage/log/recovery.ts'
import { VirtualTime } from '../time/virtual-time.ts'
import { bootstrapResult, identity } from './log-blocks.ts'

type Outcome<T> = { readonly error: Error } | { readonly error: null; readonly result: T }

export class SimDiskHarness {
  readonly time: VirtualTime
  readonly disk: SimDisk
  readonly random: Random

  constructor(seed: number, knobs: Partial<DiskSettings> = {}, parts: Pick<SimDiskParts, 'issued' | 'limits'> = {}) {
    this.time = new VirtualTime(seed)
    this.random = new Random(seed, 'test')
    const random = (part: string): Random => new Random(seed, part)
    this.disk = new SimDisk({ random, now: () => this.time.now, settings: knobs, ...parts })
  }

  readonly below = (below: number): number => this.random.below(below)

  /** Makes the call, advances time until it has ended, and returns its outcome. */
  outcome<T>(start: (done: Done<T>) => void): Outcome<T> {
    const outcomes: Outcome<T>[] = []
    start((error, result) => outcomes.push(error === null ? { error, result } : { error }))
    this.time.until(() => outcomes.length > 0)
    const [outcome] = outcomes
    if (outcome === undefined) throw new Error('never answered')
    return outcome
  }

  call<T>(start: (done: Done<T>) => void): T {
    const outcome = this.outcome(start)
    if (outcome.error !== null) throw outcome.error
    return outcome.result
  }

  error<T>(answer: PromiseLike<T>): Error | null {
    return this.outcome<T>(done => toCallback(answer, done)).error
  }

  wait<T>(answer: PromiseLike<T>): T {
    return this.call<T>(done => toCallback(answer, done))
  }

  /** The database of the log as a new process opens it. */
  level(): SimLevel {
    const level = this.disk.mount(this.time.env('n1')).log() as SimLevel
    this.wait(level.open())
    return level
  }

  /** The log as a new process has it, not open yet. */
  log(stateOf: ReadAppliedId | null = null, member = identity, cluster = bootstrapResult): LevelLog {
    const env = this.time.env('n1')
    const mounted = this.disk.mount(env)
    const store = this.call<MetadataStore>(done => openMetadata(mounted.metadataSlots(), env, member, done))
    const parts = { level: () => mounted.log(), metadata: store, directory: mounted.directory }
    if (store.metadata.clusterId === null) this.call<void>(done => createLog(parts, cluster, done))
    return new LevelLog({ ...parts, env, stateOf, hotBytesMax: 1 })
  }

  openLog(stateOf: ReadAppliedId | null = null): { readonly log: LevelLog; readonly opened: OpenedLog } {
    const log = this.log(stateOf)
    return { log, opened: this.call<OpenedLog>(done => log.open(done)) }
  }

  /** Kills the process, or cuts the power. */
  crash(powerCut: boolean): void {
    this.disk.settings.powerCut = powerCut
    this.disk.crash(this.below)
  }

  /** Cuts the power. Everything that was not synced is lost. */
  loseAll(): void {
    this.disk.settings.powerCut = true
    this.disk.settings.tornChance = 0
    this.disk.crash(below => below - 1)
  }
}

export function key(name: string): Uint8Array {
  return new TextEncoder().encode(name)
}

export function put(...names: readonly string[]): LevelOperation[] {
  return names.map(name => ({ type: 'put', key: key(name), value: key(`value of ${name}`) }))
}

export { synced, unsynced }

/** All keys of the database. */
export function keysIn(harness: SimDiskHarness, level: SimLevel): string[] {
  const range = { gte: new Uint8Array(0), lt: new Uint8Array(4).fill(255) }
  return harness.wait(level.keys(range).all()).map(each => new TextDecoder().decode(each))
}
