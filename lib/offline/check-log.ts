// Reads the whole log of a data directory: its files, its base record, and every block from the base to the end.

import { join } from 'node:path'
import { exists } from '../base/process/absent-files.ts'
import { toPromise } from '../base/process/to-promise.ts'
import { formatLogId, type Index, type LogId, type Membership, type MembershipAt } from '../raft/types.ts'
import { checkLevelFiles, isLevelTableName, type LevelFiles, noLevelFiles } from '../storage/leveldb/check-files.ts'
import { createLogDatabase, withLogDatabase } from '../storage/leveldb/create-database.ts'
import { type BaseRecord, readBase } from '../storage/log/base-record.ts'
import { baseKey } from '../storage/log/block-index.ts'
import type { Directory } from '../storage/log/directory.ts'
import { OpenError, toOpenError } from '../storage/log/errors.ts'
import type { Level } from '../storage/log/leveldb.ts'
import type { Metadata } from '../storage/log/metadata/format.ts'
import {
  type LogOwner,
  type ReadAppliedId,
  type RecoveredLog,
  Recovery,
  readLatestMembership
} from '../storage/log/recovery.ts'
import { asDataFault, linkDatabase } from './temporary-directory.ts'

export interface LogCheck {
  readonly files: LevelFiles
  /** Null if it is lost or corrupt, or LevelDB cannot read it. */
  readonly base: BaseRecord | null
  /** The longest intact part of the log, as the node would use it; null without a base record. */
  readonly recovered: RecoveredLog | null
  /** `recovered` includes corrupt blocks that the state contains: the running node compacts the log past them. */
  readonly isCorruptionCovered: boolean
  /** The last one that can be read, which may be after a corrupt block, or in the state; null without a base record. */
  readonly membership: Membership | null
  /** Index of its record. */
  readonly membershipIndex: Index
  readonly findings: readonly string[]
  /** Written by a later version, which is no corruption. */
  readonly newer: boolean
  /** The copy that was read, with corrupt blocks and those after them; not open. */
  readonly copy: string
}

/** Reads every block, and compares the log with the last acknowledged log id alone, not with the state. */
export async function checkLog(directory: string, metadata: Metadata | null, scratch: string): Promise<LogCheck> {
  const logDirectory = join(directory, 'log')
  const copy = join(scratch, 'log')
  const empty = { ...unreadable, files: noLevelFiles, copy }
  if (!(await exists(logDirectory))) return { ...empty, findings: ['the directory log is missing'] }
  const files = await checkLevelFiles(logDirectory)
  const findings = files.faults.map(({ text }) => `log/${text}`)
  if (files.faults.some(({ kind }) => kind === 'structure')) {
    return { ...empty, files, findings: [...findings, 'the log cannot be read before it is repaired'] }
  }
  if (!files.isLevel) return { ...empty, files, findings: [...findings, 'the directory log holds no database'] }
  await linkDatabase(logDirectory, copy, files)
  return { ...(await readLog(copy, metadata, findings)), files }
}

const unreadable = {
  base: null,
  recovered: null,
  isCorruptionCovered: false,
  membership: null,
  membershipIndex: 0,
  newer: false
} as const

/** Reads the database in `copy`. */
export async function readLog(
  copy: string,
  metadata: Metadata | null,
  found: readonly string[] = []
): Promise<Omit<LogCheck, 'files'>> {
  const level = createLogDatabase(copy)
  const findings = [...found]
  try {
    await level.open()
    const base = await readBaseOf(level)
    if (base instanceof OpenError) {
      findings.push(base.message)
      return { ...unreadable, findings, newer: base.fault === 'newer-format', copy }
    }
    const latest = await toPromise<MembershipAt>(done => readLatestMembership(level, base.base, done))
    const isOwn = metadata !== null && metadata.clusterId === base.clusterId
    if (metadata !== null && !isOwn)
      findings.push('the log belongs to a different cluster than the metadata of this node')
    // If the metadata is lost, nothing above the base is known to be acknowledged.
    const owner = isOwn ? metadata : { id: '', clusterId: base.clusterId, acknowledged: base.base }
    const recovered = await recover(level, owner, null)
    findings.push(...recovered.warnings)
    const { membership, index: membershipIndex } = latest
    return { ...unreadable, base, recovered, membership, membershipIndex, findings, copy }
  } catch (error) {
    findings.push(asDataFault(toOpenError('the log', error as Error)).message)
    return { ...unreadable, findings, copy }
  } finally {
    if (level.status !== 'closed') await level.close()
  }
}

/**
 * Returns the log as the next start will use it. That start skips corrupt blocks if the intact state, which ends at
 * `applied`, already contains them. Otherwise returns `log`.
 */
export async function coverCorruption(log: LogCheck, metadata: Metadata | null, applied: LogId): Promise<LogCheck> {
  const { base, recovered, files } = log
  if (base === null || recovered === null || metadata?.clusterId !== base.clusterId || !hasUnusedBlocks(log)) return log
  // The node cannot open this database: it has to be rewritten, which needs intact blocks.
  if (files.faults.some(({ kind }) => kind === 'structure')) return log
  try {
    const atStart = await withLogDatabase(log.copy, level => recover(level, metadata, applied))
    const { tail } = recovered.blockIndex
    if (!atStart.logIntact || atStart.awaitsSnapshot || atStart.blockIndex.tail.index <= tail.index) return log
    const corruption = `the log is corrupt after ${formatLogId(tail)}, but the state contains the corrupt records`
    const findings = log.findings.filter(finding => !recovered.warnings.includes(finding))
    findings.push(`${corruption}: the running node compacts the log past them`, ...atStart.warnings)
    return { ...log, recovered: atStart, isCorruptionCovered: true, findings }
  } catch (error) {
    // LevelDB cannot read what follows the corruption, and the start of a node fails likewise.
    asDataFault(error)
    return log
  }
}

/** The database holds blocks that do not belong to the intact part of the log. */
export function hasUnusedBlocks({ recovered }: LogCheck): boolean {
  return recovered !== null && recovered.rejected.length > 0
}

/** True for the log that a node creates if it starts without one: an intact database without rows. */
export async function isUnusedLog(directory: string, scratch: string): Promise<boolean> {
  const logDirectory = join(directory, 'log')
  const { faults, unused } = await checkLevelFiles(logDirectory)
  if (faults.length > 0 || unused.some(isLevelTableName)) return false
  const copy = join(scratch, 'created')
  await linkDatabase(logDirectory, copy)
  return withLogDatabase(copy, async level => (await level.keys({ limit: 1 }).all()).length === 0)
}

async function readBaseOf(level: Level): Promise<BaseRecord | OpenError> {
  const bytes = await level.get(baseKey())
  return bytes === undefined ? new OpenError('corrupt', 'the log has lost its base record') : readBase(bytes)
}

/** @param applied - The end of the state, up to which a start does not read all blocks; null to read all. */
function recover(level: Level, owner: LogOwner, applied: LogId | null): Promise<RecoveredLog> {
  const stateOf: ReadAppliedId | null = applied === null ? null : (_, done) => done(null, applied)
  return toPromise<RecoveredLog>(done => new Recovery(level, noStates, owner, stateOf, done).run())
}

/** Recovery removes states that the base does not name: there are none beside a copy. */
const noStates: Directory = {
  list: done => queueMicrotask(() => done(null, [])),
  create: (_, done) => queueMicrotask(() => done(null)),
  remove: (_, done) => queueMicrotask(() => done(null)),
  rename: (_from, _to, done) => queueMicrotask(() => done(null))
}
