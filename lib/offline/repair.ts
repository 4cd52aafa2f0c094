// Repairs a data directory from its intact parts, and reports what only other members can restore and what is lost.
//
// Nothing is deleted: whatever is replaced moves to DIR/repaired-N. The log is truncated to its longest intact part and
// written to a new database. The last acknowledged log id is kept, so a node that is missing acknowledged entries
// treats its log as corrupt, and its peers send them. A state with any corruption is replaced by an empty one, because
// missing rows cannot be detected.
import { mkdir, readdir, rename, rm, rmdir } from 'node:fs/promises'
import { join } from 'node:path'
import { exists } from '../base/process/absent-files.ts'
import { syncDirectory } from '../base/process/sync-directory.ts'
import { toPromise } from '../base/process/to-promise.ts'
import { requireDataDirectory, withDirectoryCheck } from './check-directory.ts'
import { isUnusedLog } from './check-log.ts'
import { withLock } from './directory-lock.ts'
import { giveToOwnerOf } from './file-owner.ts'
import { planRepair, type RepairPlan } from './plan-repair.ts'
import { rewriteLog } from './rewrite-log.ts'

/** Field names are a contract: `stretto repair -o json`. */
export interface Repair {
  readonly directory: string
  readonly dryRun: boolean
  /** The repairs that were made, or with `dryRun` would be made, a sentence each. */
  readonly mended: readonly string[]
  /** The directory inside the directory that keeps what was replaced; null if nothing was. */
  readonly kept: string | null
  /** What the next start or the other members will do. */
  readonly notes: readonly string[]
  /** Why the directory cannot be repaired; empty if a node can start with it. */
  readonly unmendable: readonly string[]
}

const preparedName = 'mending'
const keptName = /^repaired-(\d+)$/

/** @throws OpenError if the directory is in use, or is no data directory */
export async function repairDirectory(directory: string, { dryRun = false } = {}): Promise<Repair> {
  await requireDataDirectory(directory)
  const interrupted = await undoInterruptedRepair(directory, dryRun)
  if (interrupted !== null && dryRun) {
    const mended = [
      `an earlier repair was interrupted: the log is moved back from ${interrupted}, and everything is checked again`
    ]
    return { directory, dryRun, mended, kept: null, notes: [], unmendable: [] }
  }
  return withDirectoryCheck(directory, async (check, scratch) => {
    // What an interrupted repair has left, which may be as large as the log.
    if (!dryRun) await rm(join(directory, preparedName), { recursive: true, force: true })
    const plan = await planRepair(directory, check, scratch)
    const { mended, notes, unmendable } = plan
    if (unmendable.length > 0) return { directory, dryRun, mended: [], kept: null, notes: [], unmendable }
    const changes = plan.log !== null || plan.state !== null
    const kept = changes && !dryRun ? await carryOut(directory, plan) : null
    return { directory, dryRun, mended, kept, notes, unmendable }
  })
}

/**
 * Moves the log back if a repair was interrupted between its two renames; not in a dry run. Returns the directory that
 * held the log, null if no repair was interrupted.
 */
async function undoInterruptedRepair(directory: string, dryRun: boolean): Promise<string | null> {
  const last = `repaired-${Math.max(0, ...(await keptNumbers(directory)))}`
  const [log, keptLog] = [join(directory, 'log'), join(directory, last, 'log')]
  if (!(await exists(keptLog))) return null
  if (await exists(log)) {
    // A node that was started since then has created a new log. A completed repair leaves no prepared one.
    if (!(await exists(join(directory, preparedName, 'log')))) return null
    const isReplaceable = await withLock(directory, async scratch => {
      const isUnused = await isUnusedLog(directory, scratch)
      if (isUnused && !dryRun) await rm(log, { recursive: true })
      return isUnused
    })
    if (!isReplaceable) return null
  }
  if (!dryRun) await rename(keptLog, log)
  return last
}

async function keptNumbers(directory: string): Promise<number[]> {
  const names = await readdir(directory)
  return names.flatMap(name => {
    const number = keptName.exec(name)?.[1]
    return number === undefined ? [] : [Number(number)]
  })
}

/**
 * Moves the corrupt parts away and the new ones into their place.
 * Returns the directory of the old parts, null for none.
 */
async function carryOut(directory: string, plan: RepairPlan): Promise<string | null> {
  const prepared = join(directory, preparedName)
  try {
    await mkdir(prepared, { mode: 0o700 })
    if (plan.log !== null) {
      await mkdir(join(prepared, 'log'), { mode: 0o700 })
      await rewriteLog(plan.log, join(prepared, 'log'))
    }
    if (plan.state !== null) await mkdir(join(prepared, plan.state), { mode: 0o700 })
    await giveToOwnerOf(directory, prepared)
    if (plan.log !== null) await sync(join(prepared, 'log'))
    await sync(prepared)
    return await replaceParts(directory, plan, prepared)
  } finally {
    await rm(prepared, { recursive: true, force: true })
  }
}

async function replaceParts(directory: string, plan: RepairPlan, prepared: string): Promise<string | null> {
  const kept = `repaired-${Math.max(0, ...(await keptNumbers(directory))) + 1}`
  const keptDirectory = join(directory, kept)
  await mkdir(keptDirectory, { mode: 0o700 })
  await giveToOwnerOf(directory, keptDirectory)
  await sync(directory)
  try {
    if (plan.log !== null) await replacePart(directory, 'log', prepared, keptDirectory)
    if (plan.state !== null) await replacePart(directory, plan.state, prepared, keptDirectory)
    await sync(keptDirectory)
    await sync(directory)
  } finally {
    // Fails if the directory holds a replaced part.
    await rmdir(keptDirectory).catch(() => {})
  }
  return (await exists(keptDirectory)) ? kept : null
}

async function replacePart(directory: string, name: string, prepared: string, keptDirectory: string): Promise<void> {
  const part = join(directory, name)
  const kept = join(keptDirectory, name)
  const isReplaced = await exists(part)
  if (isReplaced) await rename(part, kept)
  try {
    await rename(join(prepared, name), part)
  } catch (error) {
    if (isReplaced) await rename(kept, part)
    throw error
  }
}

function sync(directory: string): Promise<void> {
  return toPromise(done => syncDirectory(directory, done))
}
