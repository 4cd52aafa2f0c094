// The state machine of a dispatcher, whose requests a test answers by hand.
import { initialDispatch, stepDispatch } from '../../../lib/queue/worker/dispatch.ts'
import type { DispatchAction, DispatchEvent, DispatchRequest } from '../../../lib/queue/worker/dispatch-events.ts'
import type { GroupState } from '../../../lib/queue/worker/group-state.ts'
import type { FrontEntry } from '../../../lib/queue/worker/queue-front.ts'
import { idsOf, noon } from './entries.ts'

/** Each method sends one event, and returns the actions and the request as text. The public fields are its moment. */
export class ScriptedWorker {
  /** The time since the start. */
  ms = 0
  ttlMs = 30_000
  revision = 100
  free: number
  isEmpty = true
  isWatching = false
  isolatedUntil = -Infinity
  readonly running = new Map<string | null, number>()
  /** The ids of the jobs and tickets that it leaves to others. */
  left: readonly string[] = []
  request: DispatchRequest | null = null
  readonly #concurrency: number
  #state = initialDispatch
  #draws = 0
  readonly #isolationDeadlines: number[] = []

  /** The new worker has asked for the front. */
  constructor(concurrency = 1) {
    this.#concurrency = this.free = concurrency
    this.send({ kind: 'started' })
  }

  send(event: DispatchEvent): string {
    const { ms, free, isEmpty, ttlMs, revision, isWatching, isolatedUntil } = this
    const { state, actions, request } = stepDispatch(this.#state, event, {
      now: 50_000 + ms,
      time: noon + ms,
      ttlMs,
      revision,
      isWatching,
      isolatedUntil,
      slots: { concurrency: this.#concurrency, free, isEmpty, countByGroup: () => this.running },
      isLeft: ({ id }) => this.left.includes(id),
      // This kind of chance reverses the order.
      randomPlace: () => --this.#draws
    })
    this.#state = state
    this.request = request
    if (request?.kind === 'claim-suspect') this.#isolationDeadlines.push(request.until)
    return [...actions, ...(request === null ? [] : [request])]
      .map(each => [each.kind, ...detailsOf(each)].join(' '))
      .join(', ')
  }

  finds(...entries: FrontEntry[]): string {
    return this.send({ kind: 'front-read', front: { revision: this.revision, entries } })
  }

  findsDelayed(jobs: FrontEntry[], tickets: FrontEntry[] = []): string {
    return this.send({ kind: 'delayed-read', entries: { jobs, tickets } })
  }

  findsGroups(...states: GroupState[]): string {
    return this.send({ kind: 'groups-read', states })
  }

  claims(hasAll = true): string {
    return this.send({ kind: 'claimed', hasAll })
  }

  /** The claim succeeds after `claimMs`, and its concurrent read has found these entries after `readMs`. */
  claimsAndFinds(entries: FrontEntry[], readMs: number, claimMs = readMs): string {
    this.ms += claimMs
    return this.send({ kind: 'claimed-and-read', front: { revision: this.revision, entries }, readMs })
  }

  /** Ends the oldest suspect. */
  endsSuspect(hasRun = true): string {
    return this.send({ kind: 'suspect-ended', hasRun, until: this.#isolationDeadlines.shift()! })
  }

  promotes(): string {
    return this.send({ kind: 'promoted' })
  }

  wakes(afterMs = 0): string {
    this.ms += afterMs
    return this.send({ kind: 'woken' })
  }

  /** Goes through a promotion, so that the next front leads to a choice whatever is due. */
  afterPromotion(entry: FrontEntry): this {
    this.finds(entry)
    this.promotes()
    return this
  }
}

function detailsOf(step: DispatchAction | DispatchRequest): readonly (string | number)[] {
  switch (step.kind) {
    case 'sleep':
      return [step.ms]
    case 'read-front':
      return [step.limit]
    case 'read-groups':
      return [...step.groups, `to depth ${step.depth}`]
    case 'promote':
      return idsOf([...step.batch.jobs, ...step.batch.tickets])
    case 'claim':
      return step.plans
        .flatMap(({ entries, selection: { jobs, group } }) =>
          jobs.length > 0 ? idsOf(jobs) : `(${group === undefined ? 'remove' : 'visit'} ${idsOf(entries).join()})`
        )
        .concat(step.readLimit === undefined ? [] : `and read ${step.readLimit}`)
    case 'claim-suspect':
      return idsOf(step.plan.selection.jobs)
    case 'pass-on':
      return idsOf(step.entries)
    case 'leave-tickets':
      return [...idsOf(step.tickets), `until ${step.until - noon}`]
    default:
      return []
  }
}
