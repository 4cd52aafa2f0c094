// Opens and reopens a LevelLog on a simulated disk that may crash, or on real files.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Env } from '../../../lib/base/env.ts'
import type { SimDisk } from '../../../lib/sim/disk/disk.ts'
import { createLogDatabase } from '../../../lib/storage/leveldb/create-database.ts'
import { createLog } from '../../../lib/storage/log/create-log.ts'
import type { Directory } from '../../../lib/storage/log/directory.ts'
import { FileDirectory } from '../../../lib/storage/log/directory.ts'
import { LevelLog, type LogLimits } from '../../../lib/storage/log/level-log.ts'
import type { Level } from '../../../lib/storage/log/leveldb.ts'
import { FileSlots } from '../../../lib/storage/log/metadata/file-slots.ts'
import type { MetadataSlots } from '../../../lib/storage/log/metadata/format.ts'
import { type MetadataStore, openMetadata } from '../../../lib/storage/log/metadata/metadata-store.ts'
import type { ReadAppliedId } from '../../../lib/storage/log/recovery.ts'
import { realEnv } from '../time/real-time.ts'
import { bootstrapResult, call, identity } from './log-blocks.ts'

export interface Parts {
  readonly level: () => Level
  readonly slots: MetadataSlots
  readonly directory: Directory
  /** That of a real process when absent. */
  readonly env?: Env
}

export function fileParts(directory: string): Parts {
  return {
    level: () => createLogDatabase(join(directory, 'log')),
    slots: new FileSlots(join(directory, 'memory')),
    directory: new FileDirectory(directory)
  }
}

/** The parts of the next process on a simulated disk. */
export function simParts(disk: SimDisk, env: Env): Parts {
  const mounted = disk.mount(env)
  return { level: () => mounted.log(), slots: mounted.metadataSlots(), directory: mounted.directory, env }
}

/** A new directory, removed by `remove`. */
export function temporaryDirectory(): { readonly directory: string; readonly remove: () => void } {
  const directory = mkdtempSync(join(tmpdir(), 'stretto-log-'))
  return { directory, remove: () => rmSync(directory, { recursive: true, force: true }) }
}

export function openMetadataOf(parts: Parts): Promise<MetadataStore> {
  return call<MetadataStore>(done => openMetadata(parts.slots, parts.env ?? realEnv, identity, done))
}

/** The log on this disk as the next process has it: created if it does not exist, and not open yet. */
export async function mountLog(
  parts: Parts,
  stateOf: ReadAppliedId | null = null,
  hotBytesMax = 1_000_000,
  limits: LogLimits = {}
): Promise<LevelLog> {
  const store = await openMetadataOf(parts)
  const { level, directory, env = realEnv } = parts
  if (store.metadata.clusterId === null) {
    await call<void>(done => createLog({ level, metadata: store, directory }, bootstrapResult, done))
  }
  return new LevelLog({ level, metadata: store, directory, env, stateOf, hotBytesMax, ...limits })
}
