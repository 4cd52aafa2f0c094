// Retries an optimistic change after a conflict, with a growing delay and until its deadline.
//
// Conflicting changes of one client wait for each other, because concurrently they would only make each other fail.
// They are admitted in the order of the calls, so that a stream of new calls cannot starve an old one.
import type { StrettoError } from '../../base/errors.ts'
import { CallRequest, type ClientContext } from '../connection/requests.ts'
import { timeoutError } from '../connection/retry-policy.ts'
import type { CallOptions } from '../options.ts'

const restMsMin = 4
const restMsMax = 256

/** The part of a client that its optimistic changes use. */
interface RetryingClient {
  readonly context: ClientContext
  readonly contention: Contention
  deadline(options: CallOptions): number
}

/** All attempts of one call. */
export class OptimisticRetry {
  readonly #client: RetryingClient
  readonly #deadline: number
  /** The position of this call among those of its client. */
  readonly #ticket: number
  readonly #signal: AbortSignal | undefined
  #attempt = 1
  #conflicts = 0
  #rests = 0
  #hasEnded = false
  #hasQueued = false
  /** The key that this change has been admitted for, see `Contention`; null before the first conflict. */
  #contendedKey: string | null = null

  /** @throws StrettoError BAD_REQUEST */
  constructor(session: RetryingClient, options: CallOptions) {
    this.#client = session
    this.#deadline = session.deadline(options)
    this.#ticket = session.contention.nextTicket++
    this.#signal = options.signal
  }

  /** Options for the calls of the current attempt. @throws StrettoError TIMED_OUT if no time is left */
  get options(): CallOptions {
    const timeout = this.#deadline - this.#client.context.env.now()
    if (timeout <= 0) throw this.#late()
    return this.#signal === undefined ? { timeout } : { timeout, signal: this.#signal }
  }

  /**
   * Waits behind other changes of this client that compete for one of the keys. It waits only once, and for at most
   * half of the remaining time, because this change may be nested in the one that it waits for.
   *
   * @param keys - Stored keys, with one character for each byte.
   */
  queueBehindOthers(keys: readonly string[]): Promise<void> | null {
    const { contention, context } = this.#client
    const key = keys.find(each => contention.has(each))
    if (this.#hasQueued || this.#contendedKey !== null || key === undefined) return null
    this.#hasQueued = true
    const halfway = (context.env.now() + this.#deadline) / 2
    const admission = contention.enter(key, this.#ticket, halfway, () => this.#late(), this.#signal)
    contention.admit(key)
    return admission.then(
      () => {
        this.#contendedKey = key
        // The function of a transaction may have returned without awaiting its read.
        if (this.#hasEnded) this.end()
      },
      // If the call is aborted or the client is closed, the read reports it.
      () => {}
    )
  }

  /**
   * Waits after an attempt that failed because of a key: until other changes of this client have run, and
   * after conflicts with other clients longer each time, with a random part.
   * @param isConflict - False if the attempt has failed for another reason than a write.
   * @throws StrettoError TIMED_OUT if the deadline would pass during the wait; the reason of the signal
   */
  async rest(key: string, isConflict = true): Promise<void> {
    const { contention, context } = this.#client
    const { env } = context
    const former = this.#contendedKey
    this.#contendedKey = null
    this.#attempt++
    if (isConflict) this.#conflicts++
    const admission = contention.enter(key, this.#ticket, this.#deadline, () => this.#late(), this.#signal)
    const wasAlone = former !== null && contention.leave(former, false) === 0
    if (former !== key) contention.admit(key)
    await admission
    this.#contendedKey = key
    if (!wasAlone) return
    // Every change behind this one waits as long, so they share the longest delay.
    const most = Math.ceil(Math.min(restMsMax / (1 + contention.waitingFor(key)), restMsMin * 2 ** this.#rests++))
    const ms = 1 + env.random(most)
    this.#signal?.throwIfAborted()
    if (env.now() + ms >= this.#deadline) throw this.#late()
    await new Promise<void>(resolve => void env.after(ms, resolve))
    this.#signal?.throwIfAborted()
  }

  /** Admits the next change. Call it after the last attempt. */
  end(): void {
    this.#hasEnded = true
    if (this.#contendedKey !== null) this.#client.contention.leave(this.#contendedKey, true)
    this.#contendedKey = null
  }

  #late(): StrettoError {
    const conflicts =
      this.#conflicts === 0 ? 'no conflict' : `conflicts with other writes in ${this.#conflicts} attempts`
    return timeoutError('not-applied', `the time ran out at attempt ${this.#attempt}, after ${conflicts}`)
  }
}

/** The changes that compete for one key. */
interface Contenders {
  running: number
  /** Doubled after a success, 1 after a conflict: changes that only read the key can run together. */
  runningMax: number
  /** In the order of their tickets. */
  readonly waiting: Admission[]
}

const togetherMax = 64

/** The queues in which the conflicting changes of one client wait to be admitted. */
export class Contention {
  nextTicket = 0
  readonly #context: ClientContext
  readonly #byKey = new Map<string, Contenders>()

  constructor(context: ClientContext) {
    this.#context = context
  }

  has(key: string): boolean {
    return this.#byKey.has(key)
  }

  /** How many changes wait to be admitted. */
  waitingFor(key: string): number {
    return this.#byKey.get(key)!.waiting.length
  }

  /** Resolves when a change that competes for `key` may run, after `admit` or `leave`. `late` is for the deadline. */
  enter(
    key: string,
    ticket: number,
    deadline: number,
    late: () => StrettoError,
    signal: AbortSignal | undefined
  ): Promise<void> {
    let contenders = this.#byKey.get(key)
    if (contenders === undefined) {
      contenders = { running: 0, runningMax: 1, waiting: [] }
      this.#byKey.set(key, contenders)
    }
    return new Admission(this.#context, deadline, ticket, contenders.waiting, late).begin(signal)
  }

  /** A change has run. Returns how many others of this client run. */
  leave(key: string, hasSucceeded: boolean): number {
    const contenders = this.#byKey.get(key)!
    const others = --contenders.running
    contenders.runningMax = hasSucceeded ? Math.min(togetherMax, contenders.runningMax * 2) : 1
    this.admit(key)
    return others
  }

  /** Lets the oldest changes run, as many as `runningMax` allows. */
  admit(key: string): void {
    const contenders = this.#byKey.get(key)!
    while (contenders.running < contenders.runningMax && contenders.waiting.length > 0) {
      contenders.running++
      contenders.waiting[0]!.admit()
    }
    if (contenders.running === 0) this.#byKey.delete(key)
  }
}

/** A request that only waits until its change is admitted, and sends nothing. */
class Admission extends CallRequest {
  override readonly endsOnClose = true
  readonly #ticket: number
  readonly #waiting: Admission[]
  readonly #late: () => StrettoError

  constructor(
    context: ClientContext,
    deadline: number,
    ticket: number,
    waiting: Admission[],
    late: () => StrettoError
  ) {
    super(context, deadline)
    this.#ticket = ticket
    this.#waiting = waiting
    this.#late = late
  }

  admit(): void {
    this.succeed(undefined)
  }

  override end(): void {
    const at = this.#waiting.indexOf(this)
    if (at >= 0) this.#waiting.splice(at, 1)
    super.end()
  }

  protected override wait(): void {
    this.#waiting.splice(this.#waiting.findLastIndex(each => each.#ticket < this.#ticket) + 1, 0, this)
  }

  protected override transmit(): void {}

  protected override timeoutError(): StrettoError {
    return this.#late()
  }
}
