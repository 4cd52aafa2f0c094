// The rules of a job queue, without keys, workers or a network. Each step says when it is allowed and what follows.
import { check } from '../../../lib/sim/oracle/violation.ts'

/** What a producer has asked for. */
export interface JobSpec {
  readonly priority: number
  readonly group: string | undefined
  readonly concurrency: number | undefined
  readonly repeats: boolean
}

export interface ModelJob extends JobSpec {
  /** `scheduled`: delayed, and not yet in the order of its group. */
  readonly state: 'scheduled' | 'waiting' | 'active' | 'dead'
  readonly failures: number
  readonly losses: number
  /** The revision of its last step. */
  readonly since: number
  readonly worker?: string
  /** It has started, so its ordered group waits for it. */
  readonly hasStarted: boolean
  /** The workers that have given it back since its last failure. */
  readonly refusers: readonly string[]
}

export const attemptsMax = 3
const lossesMax = 2
const untried = { failures: 0, losses: 0, hasStarted: false, refusers: [] }

export class QueueModel {
  revision = 0
  isPaused = false
  readonly jobs = new Map<string, ModelJob>()
  /** The registered workers, each with the revision of its registration. */
  readonly workers = new Map<string, number>()
  /** Workers of 0.2.1 take part, which know only plain jobs and count a loss like any failure. */
  readonly #isMixed: boolean

  constructor(isMixed: boolean) {
    this.#isMixed = isMixed
  }

  add(id: string, spec: JobSpec, state: ModelJob['state']): void {
    this.require(!this.jobs.has(id), id, 'is added although its id is taken')
    this.jobs.set(id, { ...spec, ...untried, state, since: this.revision })
  }

  promote(id: string): void {
    this.#move(id, ['scheduled', 'waiting'], { state: 'waiting' })
  }

  start(id: string, worker: string, isOldWorker: boolean): void {
    const job = this.jobs.get(id)!
    const others = [...this.jobs.values()].filter(other => other !== job)
    const peers = others.filter(({ group }) => group !== undefined && group === job.group)
    const isBefore = (other: ModelJob): boolean =>
      other.hasStarted || (other.state === 'waiting' && other.priority >= job.priority && other.since < job.since)
    this.require(this.workers.has(worker), id, 'is claimed by a worker that is not registered')
    this.require(isOldWorker ? job.group === undefined : !this.isPaused, id, 'starts in a pause, or in an old worker')
    this.require(
      peers.filter(({ state }) => state === 'active').length < (job.concurrency ?? Infinity),
      id,
      'exceeds the concurrency of its group'
    )
    this.require(
      job.concurrency !== 1 || job.hasStarted || !peers.some(isBefore),
      id,
      'passes another job of its group'
    )
    const besideSuspect = others.some(other => other.state === 'active' && other.worker === worker && other.losses > 0)
    this.require(!besideSuspect || this.#isMixed, id, 'starts beside a job that must run alone')
    this.#move(id, ['waiting'], { state: 'active', worker, hasStarted: true })
  }

  complete(id: string): void {
    this.#move(id, ['active'], { ...untried, state: 'scheduled' })
    if (!this.jobs.get(id)!.repeats) this.jobs.delete(id)
  }

  /** Postponed, handed back or refused. */
  giveBack(id: string, state: ModelJob['state'], isPostponed: boolean): void {
    const { worker, refusers, losses } = this.jobs.get(id)!
    this.#move(id, ['active'], { state, refusers: [...refusers, worker!], losses: isPostponed ? 0 : losses })
  }

  /** @param deadId - The job that is dead after this step, if there is one. */
  fail(id: string, cause: 'error' | 'loss' | 'schema', state: ModelJob['state'], deadId: string | undefined): void {
    const job = this.jobs.get(id)!
    const failure = { failures: job.failures + 1, losses: cause === 'loss' ? job.losses + 1 : 0, refusers: [] }
    const mustDie =
      cause === 'loss'
        ? failure.losses >= lossesMax || failure.failures >= attemptsMax + lossesMax
        : failure.failures >= attemptsMax
    const mayDecode = ([name, since]: [string, number]): boolean =>
      name !== job.worker && since < job.since && !job.refusers.includes(name)
    this.require(cause !== 'loss' || !this.workers.has(job.worker!), id, 'is taken from a registered worker')
    if (!this.#isMixed || job.group !== undefined) {
      this.require(
        mustDie === (deadId !== undefined),
        id,
        `${mustDie ? 'lives' : 'dies'} after ${JSON.stringify(failure)}`
      )
      this.require(
        cause !== 'schema' || ![...this.workers].some(mayDecode),
        id,
        'loses an attempt that another worker may make'
      )
    }
    this.#move(id, ['active'], job.repeats && deadId !== undefined ? { ...untried, state } : { ...failure, state })
    if (deadId !== undefined)
      this.jobs.set(deadId, { ...job, ...failure, repeats: false, hasStarted: false, state: 'dead' })
  }

  retry(id: string): void {
    this.#move(id, ['dead'], { ...untried, state: 'waiting' })
  }

  remove(id: string, force: boolean): void {
    this.require(force || this.jobs.get(id)!.state !== 'active', id, 'is removed while it is active')
    this.jobs.delete(id)
  }

  require(holds: boolean, id: string, what: string): void {
    check(holds, 'IF3', () => `at revision ${this.revision}, job ${id} ${what}: ${JSON.stringify(this.jobs.get(id))}`)
  }

  #move(id: string, from: readonly ModelJob['state'][], changes: Partial<ModelJob>): void {
    const job = this.jobs.get(id)!
    this.require(from.includes(job.state), id, `cannot become ${changes.state}`)
    this.jobs.set(id, { ...job, ...changes, since: this.revision })
  }
}
