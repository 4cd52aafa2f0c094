// The public interface of one group of a queue, with which an operator looks at its backlog and changes it.
import { rejectUnknownOptions } from '../base/arguments.ts'
import { refuseInput } from '../base/errors/errors.ts'
import { checkArgumentsOf } from '../client/mistakes/ignored-arguments.ts'
import { type CallOptions, knownOptions } from '../client/options.ts'
import type { GroupSettings, JobState } from './format/job-record.ts'
import { type JobGroupLimits, type JobPageOptions, parseGroupLimits } from './queue-options.ts'
import { removeJobs, retryDeadJobs } from './store/backlog-changes.ts'
import { countGroups, type GroupStats } from './store/group-counts.ts'
import { type JobPage, type JobScope, listJobs } from './store/job-listing.ts'
import type { JobTable } from './store/job-table.ts'
import { StagedJobs } from './store/staged-jobs.ts'

/** One group of a queue: the result of `queue.group(name)`. `V` is the type of the data of the jobs. */
export class QueueGroup<V = unknown> {
  /** The name given to `queue.group`. */
  readonly name: string
  readonly #scope: JobScope
  readonly #decode: (data: Uint8Array) => V

  /**
   * Called by `queue.group`.
   * @internal
   */
  constructor(name: string, jobs: JobTable, decode: (data: Uint8Array) => V) {
    this.name = name
    this.#scope = { jobs, group: name }
    this.#decode = decode
  }

  /**
   * Counts the jobs of the group in each state, and reads its pause and its limits, at one revision.
   *
   * @example
   * const { waiting, paused } = await mails.group('acme').stats()
   */
  async stats(options: CallOptions = {}): Promise<GroupStats> {
    rejectUnknownOptions(options, knownOptions.call)
    return (await countGroups(this.#scope, options))[0]!
  }

  /**
   * Reads a page of the jobs of the group in a state, as `queue.list` does.
   *
   * @example
   * const { jobs, cursor } = await mails.group('acme').list('waiting')
   */
  list(state: JobState, options: JobPageOptions = {}): Promise<JobPage<V>> {
    return listJobs(this.#scope, state, options, this.#decode)
  }

  /**
   * Removes the jobs of the group in these states, as `queue.empty` does, and returns their number. If `waiting` is
   * among them, the earlier starts of the group no longer count towards its rate.
   *
   * @param states - By default `waiting` and `delayed`.
   * @example
   * const removed = await mails.group('acme').empty()
   */
  empty(
    states: readonly Exclude<JobState, 'active'>[] = ['waiting', 'delayed'],
    options: CallOptions = {}
  ): Promise<number> {
    return removeJobs(this.#scope, states, options)
  }

  /**
   * Retries the dead jobs of the group, as `queue.retryAll` does, and returns their number.
   *
   * @example
   * const retried = await mails.group('acme').retryAll()
   */
  retryAll(options: CallOptions = {}): Promise<number> {
    return retryDeadJobs(this.#scope, options)
  }

  /**
   * Lets no worker start a job of the group until `resume`. Active jobs go on, and jobs can still be added.
   *
   * @example
   * await mails.group('acme').pause()
   */
  pause(options: CallOptions = {}): Promise<void> {
    return this.#change({ isPaused: true }, options)
  }

  /**
   * Ends a `pause` of the group.
   *
   * @example
   * await mails.group('acme').resume()
   */
  resume(options: CallOptions = {}): Promise<void> {
    return this.#change({ isPaused: undefined }, options)
  }

  /**
   * Replaces the limits of all present and future jobs of the group, until the next call. For a limit that is left out,
   * each job keeps its own. So `setLimits({})` ends the replacement.
   *
   * @example
   * await mails.group('acme').setLimits({ rate: { max: 5, per: '1s' } })
   */
  async setLimits(limits: JobGroupLimits, options: CallOptions = {}): Promise<void> {
    if (typeof limits !== 'object' || limits === null)
      refuseInput('limits must be an object such as { concurrency: 4 }')
    rejectUnknownOptions(limits, ['concurrency', 'rate'])
    await this.#change(parseGroupLimits(limits), options)
  }

  async #change(changes: GroupSettings, options: CallOptions): Promise<void> {
    rejectUnknownOptions(options, knownOptions.call)
    await StagedJobs.transact(this.#scope.jobs, staged => staged.changeSettings(this.name, changes), options)
  }
}

checkArgumentsOf('group', QueueGroup.prototype, {
  stats: 1,
  list: 2,
  empty: 2,
  retryAll: 1,
  pause: 1,
  resume: 1,
  setLimits: 2
})
