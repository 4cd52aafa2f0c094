// Verifies a continuous backup: makes a trial restore of its newest state, and checks all other objects' checksums.
import { join } from 'node:path'
import { StrettoError } from '../../base/errors/errors.ts'
import { toPromise } from '../../base/process/to-promise.ts'
import { checkState } from '../../offline/check-state.ts'
import { emptyStateOn, restoreState, stateDiskIn } from '../../offline/state-directory.ts'
import { withTemporaryDirectory } from '../../offline/temporary-directory.ts'
import type { CommandOwner } from '../../protocol/record.ts'
import { baseOf, followLog } from '../objects/catalog.ts'
import { type Lineage, readLineage } from '../objects/lineage.ts'
import type { ObjectStore } from '../stores/object-store.ts'
import { blocksOfGeneration, openStateObject } from './read-objects.ts'
import { interruptedRanges, listGeneration, type RestorableRange } from './restorable-ranges.ts'
import { countObjects, type RestoredMoment, type RestoreProgress, replayPlan } from './restore-cluster.ts'
import { planRestore, type RestorePlan } from './restore-plan.ts'

/** Field names are a contract: `stretto snapshot verify URL -o json`. */
interface VerifiedObjects {
  readonly url: string
  readonly machine: CommandOwner
  /** The newest moment, which was restored. */
  readonly restored: RestoredMoment
  /** Number of keys at that moment; 0 for a state machine of an application. */
  readonly keys: number
  /** The restorable ranges. All of their objects have been read and checked. */
  readonly ranges: readonly RestorableRange[]
  /** The ranges that end early, because an object of the log after them is missing. */
  readonly interrupted: readonly RestorableRange[]
}

/** @throws StrettoError CORRUPT; UsageError if there is no backup */
export async function verifyObjects(store: ObjectStore, progress: RestoreProgress): Promise<VerifiedObjects> {
  const lineage = await readLineage(store)
  const plan = await planRestore(store, lineage, {})
  const trial = await withTemporaryDirectory(scratch => restoreForTrial(store, plan, scratch, progress))
  return { url: store.url, ...trial, ...(await readAllRanges(store, lineage)) }
}

async function restoreForTrial(
  store: ObjectStore,
  plan: RestorePlan,
  scratch: string,
  progress: RestoreProgress
): Promise<Pick<VerifiedObjects, 'machine' | 'restored' | 'keys'>> {
  const differs = (how: string): Error =>
    new StrettoError('CORRUPT', `${store.url} was restored as a test, and the state ${how}`)
  const objectRead = countObjects(plan, progress)
  const { kind, snapshot } = await openStateObject(store, plan, objectRead)
  const location = await emptyStateOn(stateDiskIn(scratch), 'trial')
  await restoreState(location, snapshot)
  if (kind !== 'key-value') {
    // Only the program of the application can execute the log.
    const time = Math.max(plan.state.time, plan.logs.at(-1)?.time ?? 0)
    return {
      machine: 'application',
      restored: { clusterId: plan.generation.cluster, index: plan.index, time, revision: 0 },
      keys: 0
    }
  }
  const { machine, moment } = await replayPlan(store, plan, location, objectRead)
  // The log holds the hashes that the members agreed on, and the replay has compared its own with them.
  const { diverged } = machine.hash
  await toPromise(done => machine.close(done))
  if (diverged !== null) throw differs('differs from the one that the cluster had')
  const state = await checkState(scratch, 'trial', join(scratch, 'check'))
  if (!state.isSound) throw differs(`is not sound: ${state.findings[0]}`)
  return { machine: kind, restored: moment, keys: state.rows['entries'] ?? 0 }
}

async function readAllRanges(
  store: ObjectStore,
  lineage: Lineage
): Promise<Pick<VerifiedObjects, 'ranges' | 'interrupted'>> {
  const all: RestorableRange[] = []
  const interrupted: RestorableRange[] = []
  for (const generation of lineage) {
    const content = await listGeneration(store, lineage, generation, all)
    const { states, logs, ranges } = content
    interrupted.push(...interruptedRanges(content))
    for (const state of states) await readToEnd((await openStateObject(store, { generation, state })).snapshot)
    for (const { firstIndex, lastIndex } of ranges) {
      const state = states.find(({ index }) => index === firstIndex) ?? baseOf(generation)!
      await readToEnd(blocksOfGeneration(store, { state, logs: followLog(logs, state), index: lastIndex }))
    }
    all.push(...ranges)
  }
  return { ranges: all, interrupted }
}

async function readToEnd(source: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of source);
}
