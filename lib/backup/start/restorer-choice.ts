// Decides which founder of a new cluster restores the continuous backup. The others begin with an empty log, and
// receive the data as the snapshot of their leader.
//
// All founders are voters from the start, so no write is acknowledged before a majority has the restored data. A
// founder without the data votes but cannot campaign, because its own log does not list it as a member yet.
//
// Every founder restores the same state and log, so it is harmless if several do. That is why a founder may restore
// whenever it has waited in vain: before it has entered the cluster (`awaitRestorer`), or afterwards (`isStranded`).
import type { Env } from '../../base/env.ts'
import { sleep } from '../../base/process/sleep.ts'
import type { NodeRuntime } from '../../node/run/node-runtime.ts'
import type { NodeId } from '../../raft/types.ts'
import { type RestoreMark, readRestoreMark, writeRestoreMark } from '../objects/lineage.ts'
import { type BackupPace, intervals, shortWaits } from '../pace.ts'
import type { ObjectStore } from '../stores/object-store.ts'

interface RestorerChoiceParts {
  readonly env: Env
  /** Repeats its reads until they succeed. */
  readonly store: ObjectStore
  readonly pace: BackupPace
  readonly waits: (reason: string) => void
  readonly halt: AbortSignal
}

/**
 * The heartbeat intervals that a founder waits for each founder before it in the list, while none reports a restore.
 * With three intervals, the first founder restores immediately, the second after three, and the third after six. A
 * founder without data also waits this long for a leader.
 */
export const silentIntervals = intervals.silence
const readsPerInterval = 8

/**
 * Resolves with the founder that has restored the backup, or with null if this node has to. `rank`: the number of
 * founders that come before this one.
 */
export async function awaitRestorer(parts: RestorerChoiceParts, cluster: string, rank: number): Promise<NodeId | null> {
  const { env, store, pace, waits, halt } = parts
  let nonce: number | undefined
  // Count successful reads instead of time: while the store is down, the restoring node cannot report either.
  for (let unchanged = 0; ; unchanged++) {
    const found = await readRestoreMark(store)
    const mark = found?.cluster === cluster ? found : null
    if (mark?.isComplete === true) return mark.node
    if (mark?.nonce !== nonce) unchanged = 0
    nonce = mark?.nonce
    if (unchanged >= rank * silentIntervals * readsPerInterval) return null
    const progress = mark === null ? '' : `: ${mark.percent} % read`
    waits(`waiting for ${mark?.node ?? 'another node'} to restore the backup in ${store.url}${progress}`)
    await sleep(env, pace.headMs / readsPerInterval, halt)
  }
}

/**
 * Runs the restore, and keeps rewriting the restore mark, an object from which the other founders read its progress.
 */
export async function withRestoreMarks<T>(
  { env, store, pace }: RestorerChoiceParts,
  restorer: Pick<RestoreMark, 'cluster' | 'node'>,
  restore: (progress: (percent: number) => void) => Promise<T>
): Promise<T> {
  const ended = new AbortController()
  let percent = 0
  // A failed write is harmless: at worst, another founder restores too.
  const mark = (isComplete: boolean): Promise<void> =>
    writeRestoreMark(store, { ...restorer, percent, isComplete, nonce: env.random(0x1_0000_0000) }).catch(() => {})
  const repeatMark = async (): Promise<void> => {
    while (!ended.signal.aborted) {
      await mark(false)
      await sleep(env, shortWaits(pace).restoreMarkMs, ended.signal).catch(() => {})
    }
  }
  const marking = repeatMark()
  const result = await restore(reached => (percent = reached)).finally(() => ended.abort())
  await marking
  await mark(true)
  return result
}

/** Whether the node has entered its cluster without data, and has no leader that could send the data. */
export function isStranded({ node }: NodeRuntime): boolean {
  const { self, leader, membership, logIntact } = node.raft.status
  return leader === null && logIntact && !membership.members.some(({ key }) => key === self)
}
