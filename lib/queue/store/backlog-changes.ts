// Changes all jobs of a queue or a group that are in some state: removes them, or retries the dead ones.

import { checkList, rejectUnknownOptions } from '../../base/arguments.ts'
import { type CallOptions, knownOptions } from '../../client/options.ts'
import type { Entry } from '../../client/results.ts'
import type { Store } from '../../client/store.ts'
import { cmp } from '../../client/txn/comparisons.ts'
import { awaitPendingWrites } from '../../client/txn/pending-writes.ts'
import { allWrites, runSeries } from '../../client/write/write-series.ts'
import { leaving, operationsOf, withWrites } from '../format/job-moves.ts'
import { decodeTerms, type JobState, recordOf } from '../format/job-record.ts'
import { idOfPosition, isReplacementKey, jobKey, parseWaiting } from '../format/queue-keys.ts'
import { when } from '../format/steps.ts'
import { deleteGroupTraces } from './group-traces.ts'
import { checkJobState, type JobScope, mayBeSchedule, positionsOf, readPauseState } from './job-listing.ts'
import { JobTable } from './job-table.ts'
import { StagedJobs } from './staged-jobs.ts'

type Position = Entry<Uint8Array>

/** This many jobs are changed at a time. */
const batchSize = 200
/** Positions are small, so one read serves several batches. */
const positionsPerRead = 10 * batchSize

/** The jobs of a scope at some moment; by default at the time of the call that changes them. */
interface Backlog extends JobScope {
  readonly moment?: { readonly revision: number; readonly now: number }
}

/** For a caller that asks its user first: the change then leaves out the jobs that arrive meanwhile. */
export async function currentBacklog(queueKeys: Store<Uint8Array>, group: string | undefined): Promise<Backlog> {
  const jobs = new JobTable(queueKeys)
  return { jobs, group, moment: await currentMoment(jobs, {}) }
}

async function currentMoment(jobs: JobTable, options: CallOptions) {
  await awaitPendingWrites(jobs.session, options)
  return { revision: (await readPauseState(jobs, options)).revision, now: jobs.now() }
}

export async function retryDeadJobs(scope: Backlog, options: CallOptions): Promise<number> {
  rejectUnknownOptions(options, knownOptions.call)
  const dead: { readonly id: string; readonly modRevision: number }[] = []
  for await (const positions of presentPositions(scope, ['dead'], options))
    dead.push(...positions.map(({ key, modRevision }) => ({ id: idOfPosition(key), modRevision })))
  dead.sort((a, b) => a.modRevision - b.modRevision)
  return await runSeries('jobs are retried', options.signal, async (series, signal) => {
    const call = { ...options, signal }
    for (let at = 0; at < dead.length; at += batchSize) {
      const batch = dead.slice(at, at + batchSize)
      await allWrites(
        series,
        batch.map(({ id }) => StagedJobs.transact(scope.jobs, staged => staged.retry(id), call))
      )
    }
    return series.changed
  })
}

/**
 * Removes the jobs in these states. It keeps schedules, because a user who drops a backlog does not mean to end them.
 */
export async function removeJobs(scope: Backlog, states: readonly JobState[], options: CallOptions): Promise<number> {
  checkList(states, 'states')
  for (const state of states) checkJobState(state, ['waiting', 'delayed', 'dead'])
  rejectUnknownOptions(options, knownOptions.call)
  const { jobs } = scope
  const remove = async ({ key, value, modRevision }: Position, call: CallOptions): Promise<boolean> => {
    const record = jobKey(idOfPosition(key))
    const move = isReplacementKey(key)
      ? { writes: [{ key, value: null }] }
      : withWrites(leaving(key, decodeTerms(value)), [{ key: record, value: null }])
    // Each job gets its own transaction, because one transaction may delete only a few large records. That costs
    // little, since the transactions of one tick share a log entry.
    const step = when([cmp(key).modRevision.eq(modRevision)], operationsOf(move, jobs.stamp()))
    return (await jobs.commit([step], call))[0]!.succeeded
  }
  // Delayed jobs become waiting ones as time passes, so they go first.
  const ordered = (['delayed', 'waiting', 'dead'] as const).filter(state => states.includes(state))
  return await runSeries('jobs are removed', options.signal, async (series, signal) => {
    const call = { ...options, signal }
    for await (const positions of presentPositions(scope, ordered, call)) {
      // The records of the next batch are read while one is removed. But the next positions are read only afterwards,
      // so that they include the jobs that a worker has promoted meanwhile.
      for (let batch: Position[] = []; batch.length + positions.length > 0; ) {
        const next = withoutSchedules(scope, positions.splice(0, batchSize), call)
        next.catch(() => {})
        await allWrites(
          series,
          batch.map(position => remove(position, call))
        )
        batch = await next
      }
    }
    // A regular removal of the dead jobs must not reset the rates of the groups.
    if (states.includes('waiting')) await deleteGroupTraces(scope, call)
    await jobs.dropOldReserve(call)
    return series.changed
  })
}

async function withoutSchedules({ jobs }: JobScope, positions: Position[], options: CallOptions): Promise<Position[]> {
  const isSchedule = async (position: Position) =>
    mayBeSchedule(position) && recordOf(await jobs.store.get(jobKey(idOfPosition(position.key)), options))?.everyMs
  const areSchedules = await Promise.all(positions.map(isSchedule))
  return positions.filter((_, at) => !areSchedules[at])
}

/** Yields the positions of the jobs that were in these states before the call, in pages. */
async function* presentPositions(
  scope: Backlog,
  states: readonly JobState[],
  options: CallOptions
): AsyncGenerator<Position[]> {
  const { revision, now } = scope.moment ?? (await currentMoment(scope.jobs, options))
  // Positions that are written after the call began are skipped. The exception is a due job that a worker has promoted
  // meanwhile: it has a new key, but it was already waiting.
  const isPresent = ({ key, value, modRevision }: Position): boolean =>
    modRevision <= revision || (decodeTerms(value).wasDelayed === true && parseWaiting(key).time <= now)
  for (const state of states) {
    // The search for the dead jobs of a group reads the records of a whole page, which can be large.
    const pageSize = state === 'dead' && scope.group !== undefined ? batchSize : positionsPerRead
    const pages = positionsOf(scope, state, options, { pageSize, now: scope.moment?.now })
    for await (const positions of pages) yield positions.filter(isPresent)
  }
}
