// Calls the handlers of effects on the leader, at least once for each.
//
// The runner takes effects only from the applied rows, so each is committed. Each name has its own slots, so a service
// that hangs delays no other. An attempt keeps its slot until its end is applied. Effects therefore stop when commits
// stop, and a successor repeats at most one attempt for each slot, which `attempt-policy.ts` relies on.
import type { Cancel } from '../../../base/env.ts'
import type { ExecutionTerms } from '../../../state/executor.ts'
import { slowRunMs } from '../circuit-breaker.ts'
import { keySpace, rangeUnder, taskGroupOf } from '../rows/keys.ts'
import { type Runner, type RunnerParts, type RunnerTurn, restWithoutSpaceMs } from '../runner.ts'
import { lostAttemptText } from './attempt-policy.ts'
import type { Attempts } from './attempts.ts'
import { type EndedAttempt, storeEffectEnd } from './effect-ends.ts'
import { callHandler, type HandlerCall, type HandlerResult } from './handler-call.ts'
import { parseTaskEntry, readTask, type Task, taskGroupIn } from './stored-tasks.ts'

/** The node needs a moment to notice that a slow handler has deposed it. */
const restAfterSlowRunMs = 100

/** The effects of one name. A queue outlasts a hot reload, even one that removes the name. */
interface EffectQueue {
  readonly name: string
  readonly group: string
  /** The keys of the effects that have a slot. */
  readonly slots: Set<string>
  /** No other effect can begin before this date. */
  runAt: number
  /** The previous leader may have been running the first effects of this queue. */
  isInherited: boolean
}

/** The call has the committed request. `current` differs from it if a pending command has requested the id again. */
interface DueEffect {
  readonly call: HandlerCall
  readonly current: Task
}

/** Moves each attempt through four stages: waiting, running, ended and recorded. */
export class EffectRunner implements Runner {
  readonly #parts: RunnerParts
  readonly #attempts: Attempts
  readonly #queues = new Map<string, EffectQueue>()
  readonly #waiting: { readonly call: HandlerCall; readonly revision: number }[] = []
  readonly #running = new Map<HandlerCall, Cancel>()
  readonly #ended: EndedAttempt[] = []
  readonly #recorded: { readonly task: Task; readonly revision: number }[] = []
  #isBeginning = false

  constructor(parts: RunnerParts, attempts: Attempts) {
    this.#parts = parts
    this.#attempts = attempts
    this.onReload()
  }

  get isIdle(): boolean {
    return [...this.#queues.values()].every(({ slots }) => slots.size === 0)
  }

  onReload(): void {
    for (const name of this.#parts.host.release.effects.keys()) {
      const group = taskGroupOf('effect', name)
      if (!this.#queues.has(group))
        this.#queues.set(group, { name, group, slots: new Set(), runAt: 0, isInherited: true })
    }
  }

  /** An applied changeset has added this entry to a queue of tasks. */
  onQueued(entry: string): void {
    const queue = this.#queues.get(taskGroupIn(entry))
    if (queue !== undefined) queue.runAt = 0
  }

  onApplied(): void {
    while (this.#recorded.length > 0 && this.#recorded[0]!.revision <= this.#parts.applied.revision) {
      const { group, key } = this.#recorded.shift()!.task
      const queue = this.#queues.get(group)!
      queue.slots.delete(key)
      queue.runAt = 0
    }
    this.#beginSoon()
  }

  waitMs(terms: ExecutionTerms): number {
    let waitMs = this.#ended.length > 0 ? 0 : Number.POSITIVE_INFINITY
    for (const queue of this.#queues.values()) waitMs = Math.min(waitMs, this.#waitMsOf(queue, terms))
    return waitMs
  }

  run(turn: RunnerTurn): void {
    const due = [...this.#queues.values()].filter(queue => this.#waitMsOf(queue, turn) <= 0)
    while (this.#ended.length > 0 && !turn.isOver()) {
      storeEffectEnd(this.#parts, this.#ended[0]!, turn)
      const { task } = this.#ended.shift()!
      this.#attempts.onEnded(task, turn)
      this.#recorded.push({ task, revision: turn.revision })
    }
    for (const queue of due) this.#fillSlots(queue, turn)
  }

  withdrawWaiting(): void {
    for (const { call } of this.#waiting.splice(0)) this.#end(call, null)
  }

  withdrawRunning(): void {
    for (const [call, abort] of this.#running) {
      this.#end(call, null)
      abort()
    }
  }

  stop(): void {
    this.#waiting.length = 0
    for (const abort of this.#running.values()) abort()
  }

  #waitMsOf({ name, group, slots, runAt }: EffectQueue, { date, hasSpace }: ExecutionTerms): number {
    const { release, monitors } = this.#parts.host
    const concurrency = release.effects.get(name)?.concurrency ?? 0
    if (slots.size >= concurrency || this.#attempts.isDraining) return Number.POSITIVE_INFINITY
    const spaceMs = !hasSpace && monitors.result.has(name) ? restWithoutSpaceMs : 0
    return Math.max(runAt - date, spaceMs, this.#attempts.waitMs(group, date))
  }

  #fillSlots(queue: EffectQueue, turn: RunnerTurn): void {
    const { due, runAt } = turn.step(() => this.#findDue(queue, turn.date))
    for (const effect of due) {
      const mayContinue = this.#take(effect, queue, turn)
      if (!mayContinue || turn.isFull()) return
    }
    queue.runAt = runAt
    queue.isInherited = false
  }

  /** Returns effects for the free slots, and the date of the first effect that is left. */
  #findDue({ name, group, slots }: EffectQueue, date: number): { due: DueEffect[]; runAt: number } {
    const { host, applied, pending } = this.#parts
    const [settings, monitor] = [host.release.effects.get(name)!, host.monitors.effect.get(name)!]
    const due: DueEffect[] = []
    for (const entry of applied.rows.scan(rangeUnder(keySpace.queue + group))) {
      const { key, date: runAt } = parseTaskEntry(entry.key)
      if (slots.has(key) || pending.isPending(entry.key)) continue
      if (runAt > date || slots.size + due.length >= settings.concurrency) return { due, runAt }
      const task = readTask(applied.rows, group, key)!
      const data = applied.rows.get(keySpace.data + group + key)!
      const keepsResult = task.awaitsResult || host.monitors.result.has(name)
      const current = pending.isPending(keySpace.task + group + key) ? readTask(pending, group, key)! : task
      due.push({ call: { task, data, settings, monitor, keepsResult }, current })
    }
    return { due, runAt: Number.POSITIVE_INFINITY }
  }

  /** Gives the effect a slot, unless it must wait. Returns whether further effects of its name may follow now. */
  #take({ call, current }: DueEffect, queue: EffectQueue, turn: RunnerTurn): boolean {
    const { key, failures, lastError } = call.task
    // The last attempt of the effect was lost, or this release allows fewer attempts than an earlier one.
    if (failures >= call.settings.attemptsMax) {
      queue.slots.add(key)
      this.#end(call, { ok: false, cause: lastError === lostAttemptText ? 'lost' : 'threw', error: lastError! })
      return true
    }
    const plan = this.#attempts.admit(current, queue.slots.size === 0, turn)
    if (plan === 'blocked' && queue.slots.size > 0) queue.runAt = Number.POSITIVE_INFINITY
    if (plan === 'blocked' || plan === 'later') return plan === 'later'
    if (plan === 'solo') {
      // The suspects of the other names come next.
      this.#queues.delete(queue.group)
      this.#queues.set(queue.group, queue)
    } else if (queue.isInherited) this.#attempts.note([current], turn)
    queue.slots.add(key)
    this.#waiting.push({ call, revision: this.#attempts.revision })
    this.#beginSoon()
    return plan === 'together'
  }

  get #mayBegin(): boolean {
    return this.#waiting.length > 0 && this.#waiting[0]!.revision <= this.#parts.applied.revision
  }

  /** Each handler begins in a turn of its own, because it may call the node, or be slow before its first `await`. */
  #beginSoon(blockedMs = 0): void {
    if (this.#isBeginning || !this.#mayBegin) return
    const { env } = this.#parts.host
    this.#isBeginning = true
    if (blockedMs < slowRunMs) env.defer(this.#beginNext)
    else env.after(restAfterSlowRunMs, this.#beginNext)
  }

  readonly #beginNext = (): void => {
    let blockedMs = 0
    if (this.#mayBegin) blockedMs = this.#begin(this.#waiting.shift()!.call)
    this.#isBeginning = false
    this.#beginSoon(blockedMs)
  }

  /** Returns for how long the handler has blocked the event loop. */
  #begin(call: HandlerCall): number {
    const { env } = this.#parts.host
    const begunAt = env.now()
    let abort: Cancel | null = null
    this.#running.set(call, () => abort?.())
    abort = callHandler(env, call, result => this.#end(call, result))
    return call.monitor.onReturned(begunAt)
  }

  #end(call: HandlerCall, result: HandlerResult | null): void {
    this.#running.delete(call)
    this.#ended.push({ ...call, result })
    this.#parts.wake()
  }
}
