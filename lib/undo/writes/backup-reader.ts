// Reads the transactions that have led to the state of a running cluster from its continuous backup.
//
// The log has commands and not their effects, so it is executed on a temporary copy of a full backup. If the cluster
// was restored since, the replay follows the generations from which it descends, and leaves out the writes that a
// restore has discarded. It never skips a gap in the log, because a write in the gap could be a conflict.
import { baseOf, followLog, listLogs, listStates } from '../../backup/objects/catalog.ts'
import { type Generation, generationOf, readLineage } from '../../backup/objects/lineage.ts'
import type { ObjectPosition } from '../../backup/objects/object-names.ts'
import { openStateObject } from '../../backup/restore/read-objects.ts'
import {
  countObjects,
  type ReplayObserver,
  type RestoreProgress,
  replayPlan
} from '../../backup/restore/restore-cluster.ts'
import type { RestorePlan } from '../../backup/restore/restore-plan.ts'
import type { ObjectStore } from '../../backup/stores/object-store.ts'
import { UsageError } from '../../base/errors/usage-error.ts'
import { toPromise } from '../../base/process/to-promise.ts'
import { restoreState, stateIn } from '../../offline/state-directory.ts'
import { withTemporaryDirectory } from '../../offline/temporary-directory.ts'
import { ChangeRecorder } from './change-recorder.ts'
import type { TakeTransaction, UndoSelection } from './past-transaction.ts'

interface Ancestor {
  readonly generation: Generation
  /** The index of the last record that the running cluster has inherited from this generation. */
  readonly lastIndex: number
}

/**
 * Passes the transactions after the revision `after` to `take`, as far as the backup has them without a gap. Returns
 * the revision that it has reached.
 * @throws UsageError if the backup is of another cluster or begins too late; StrettoError CORRUPT
 */
export async function readBackupTransactions(
  store: ObjectStore,
  clusterId: string,
  { after, until }: UndoSelection,
  take: TakeTransaction,
  progress: RestoreProgress
): Promise<number> {
  const ancestors = await ancestorsOf(store, clusterId)
  let plan = await planFrom(store, ancestors, after)
  if (plan === null)
    throw new UsageError(
      `${store.url} has no full backup of this cluster at or before revision ${after}: select later writes`
    )
  let reached = after
  const observer: ReplayObserver = machine => {
    const recorder = machine.listen(table => new ChangeRecorder(table, reached, until))
    return timeOffset => {
      for (const transaction of recorder.drain(timeOffset)) take(transaction)
    }
  }
  for (;;) {
    reached = Math.max(reached, await replay(store, plan, observer, progress))
    // A later full backup with the same revision shows that no key has changed in the records that the log is missing.
    const next = await planFrom(store, ancestors, reached)
    if (next === null || !beginsAfter(next, plan)) return reached
    plan = next
  }
}

/** Returns the generation of the cluster and those from which it descends, oldest first. */
async function ancestorsOf(store: ObjectStore, clusterId: string): Promise<Ancestor[]> {
  const lineage = await readLineage(store)
  let generation = lineage.findLast(({ cluster }) => cluster === clusterId)
  if (generation === undefined)
    throw new UsageError(`${store.url} has no backup of cluster ${clusterId}: check the URL`)
  const ancestors = [{ generation, lastIndex: Number.POSITIVE_INFINITY }]
  while (generation.parent !== null) {
    const parent: Generation | null = generationOf(lineage, generation.parent)
    if (parent === null || parent.number >= generation.number) break
    ancestors.push({ generation: parent, lastIndex: generation.parent.index })
    generation = parent
  }
  return ancestors.toReversed()
}

/** Plans the longest replay from the newest full backup at or before `revision`; null if there is no such backup. */
async function planFrom(
  store: ObjectStore,
  ancestors: readonly Ancestor[],
  revision: number
): Promise<RestorePlan | null> {
  for (const [at, first] of [...ancestors.entries()].toReversed()) {
    const states = await listStates(store, first.generation)
    const state = states.findLast(each => each.revision <= revision && each.index <= first.lastIndex)
    if (state === undefined) continue
    let plan: RestorePlan = { generation: first.generation, state, ...(await logAfter(store, first, state)) }
    for (const ancestor of ancestors.slice(at + 1)) {
      const { generation } = ancestor
      const base = baseOf(generation)
      // The backup does not say with which revision a cluster began that an operator has restored.
      if (plan.index !== generation.parent!.index || (base === null && generation.founders === undefined)) break
      const log = base === null ? { logs: [], index: plan.index } : await logAfter(store, ancestor, base)
      plan = { generation, state, earlier: plan, ...log }
    }
    return plan
  }
  return null
}

async function logAfter(
  store: ObjectStore,
  { generation, lastIndex }: Ancestor,
  start: ObjectPosition
): Promise<Pick<RestorePlan, 'logs' | 'index'>> {
  const logs = followLog(await listLogs(store, generation, start.index), start).filter(log => log.first <= lastIndex)
  return { logs, index: Math.min((logs.at(-1) ?? start).index, lastIndex) }
}

/** Whether the full backup of `next` lies beyond the last record of `plan`. */
function beginsAfter(next: RestorePlan, plan: RestorePlan): boolean {
  if (next.earlier !== undefined) return beginsAfter(next.earlier, plan)
  return (next.generation.number - plan.generation.number || next.state.index - plan.index) > 0
}

/** Returns the revision at the end of the plan. */
async function replay(
  store: ObjectStore,
  plan: RestorePlan,
  observer: ReplayObserver,
  progress: RestoreProgress
): Promise<number> {
  const objectRead = countObjects(plan, progress)
  const { snapshot } = await openStateObject(store, plan, objectRead)
  return withTemporaryDirectory(async directory => {
    await restoreState(stateIn(directory), snapshot)
    const { machine, moment } = await replayPlan(store, plan, stateIn(directory), objectRead, observer)
    await toPromise(done => machine.close(done))
    return moment.revision
  })
}
