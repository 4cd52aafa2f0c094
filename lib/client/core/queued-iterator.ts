// The async iterator of ranges and watches: `next` gives the items in order, then the error, then the end.

import type { Env } from '../../base/env.ts'
import { printFailureOf } from '../../base/process/guard.ts'
import { addAbortListener, PendingCall, removeAbortListener } from './call.ts'

/**
 * A stream that `for await` reads. `break` and `await using` end it. It is an `AsyncIterableIterator` whose end has no
 * value, in terms that TypeScript knows before 5.6.
 */
export interface AsyncItems<T> extends AsyncIterableIterator<T>, AsyncDisposable {
  /** The next item, once it has arrived; at the end, `done` is true. */
  next(...ignored: Parameters<AsyncIterator<T>['next']>): Promise<IteratorResult<T, undefined>>
  /** Ends the iteration early. */
  return?(value?: PromiseLike<undefined>): Promise<IteratorResult<T, undefined>>
}

type StreamClient = { readonly env: Env; readonly requests: { readonly isClosing: boolean } }

/** An async iterator over items that a producer pushes. Subclasses hold the queue. */
export abstract class QueuedIterator {
  readonly #signal: AbortSignal | null
  readonly #waiting: PendingCall[] = []
  #error: { readonly reason: unknown } | null = null
  #isEnded = false
  /** For a stream that begins before its loop: its client, for as long as nobody would get a failure. */
  #unheardIn: StreamClient | undefined
  #cancelPrint: (() => void) | undefined

  /** Aborting `signal` drops the items that have arrived and ends the iterator with the signal's reason. */
  constructor(signal: AbortSignal | null, unheardIn?: StreamClient) {
    this.#signal = signal
    this.#unheardIn = unheardIn
  }

  /** Removes the next item that has arrived; undefined where there is none. */
  protected abstract take(): object | undefined

  /** Drops all items that have arrived. */
  protected abstract discard(): void

  /** Ends the request to the node. Called once, when no more items are wanted. */
  protected abstract stop(): void

  /** No more items arrive. */
  get isEnded(): boolean {
    return this.#isEnded
  }

  /** A caller of `next` waits for an item. */
  protected get hasWaiting(): boolean {
    return this.#waiting.length > 0
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  /** Node prints this text, because the items are not in properties and the object would look empty. */
  [Symbol.for('nodejs.util.inspect.custom')](): string {
    return `[async iterator: read it with \`for await\`${'toArray' in this ? ' or `await range.toArray()`' : ''}]`
  }

  next(): Promise<never> {
    this.noteHeard()
    const value = this.hasWaiting ? undefined : this.take()
    if (value !== undefined) {
      const isAborted = this.#isEnded && this.#signal?.aborted === true
      // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the called method declares the type of the result
      if (!isAborted) return Promise.resolve({ done: false, value }) as Promise<never>
      // All items had arrived before, when the iterator stopped to listen.
      this.discard()
      this.#error = { reason: this.#signal?.reason }
    }
    const wait = new PendingCall()
    this.#waiting.push(wait)
    this.resolveWaiting()
    return wait.promise
  }

  return(): Promise<IteratorReturnResult<undefined>> {
    this.noteHeard()
    this.end()
    this.discard()
    this.#error = null
    this.resolveWaiting()
    return Promise.resolve({ done: true, value: undefined })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.return()
  }

  /** Ends the iterator: `next` still gives the items that have arrived, then rejects once with this reason. */
  fail(reason: unknown): void {
    if (this.#isEnded) return
    this.#error = { reason }
    const isUnheard = (): boolean => this.#unheardIn?.requests.isClosing === false && !this.#signal?.aborted
    const print = (): unknown => isUnheard() && printFailureOf('a watch without a loop')(reason)
    // A loop that begins a moment later still gets the error.
    if (isUnheard()) this.#cancelPrint = this.#unheardIn!.env.after(1000, print)
    this.end()
    this.resolveWaiting()
  }

  protected noteHeard(): void {
    this.#unheardIn = undefined
    this.#cancelPrint?.()
  }

  /** From now on the signal ends the iterator; false where it has been aborted already. */
  protected listenToSignal(): boolean {
    if (this.#signal?.aborted === true) {
      this.fail(this.#signal.reason)
      return false
    }
    if (this.#signal !== null) addAbortListener(this.#signal, this.#onAbort)
    return true
  }

  protected ignoreSignal(): void {
    if (this.#signal !== null) removeAbortListener(this.#signal, this.#onAbort)
  }

  protected end(): void {
    if (this.#isEnded) return
    this.#isEnded = true
    this.ignoreSignal()
    this.stop()
  }

  /** Settles the calls of `next` that wait, as far as there are items, an error or the end. */
  protected resolveWaiting(): void {
    while (this.#waiting.length > 0) {
      const value = this.take()
      if (value !== undefined) {
        this.#waiting.shift()!.succeed({ done: false, value })
      } else if (this.#error !== null) {
        const { reason } = this.#error
        this.#error = null
        this.#waiting.shift()!.fail(reason)
      } else if (this.#isEnded) {
        // `take` may have ended the iterator with an error, which the last caller has got already.
        this.#waiting.shift()?.succeed({ done: true, value: undefined })
      } else return
    }
  }

  readonly #onAbort = (): void => this.aborted()

  /** Call it when the signal has aborted. */
  aborted(): void {
    this.discard()
    this.fail(this.#signal?.reason)
  }
}

/** An iterator whose items arrive in pages. */
export abstract class PagedIterator<Item extends object> extends QueuedIterator {
  #pages: { readonly items: readonly Item[]; readonly bytes: number }[] = []
  /** The next item of the first page. */
  #at = 0

  /** The consumer has taken all items of a page. */
  protected abstract consumed(bytes: number): void

  protected addPage(items: readonly Item[], bytes: number): void {
    if (items.length > 0) this.#pages.push({ items, bytes })
  }

  protected override take(): Item | undefined {
    const [page] = this.#pages
    const item = page?.items[this.#at]
    if (page !== undefined && ++this.#at === page.items.length) {
      this.#pages.shift()
      this.#at = 0
      this.consumed(page.bytes)
    }
    return item
  }

  protected override discard(): void {
    this.#pages = []
    this.#at = 0
  }
}

/**
 * Makes `return` end the source of a generator first. A generator's own `return` waits for a pending `next`, and runs
 * no cleanup if the generator has not started.
 */
export function endedByReturn<T>(items: AsyncGenerator<T, void>, endSource: () => unknown): AsyncGenerator<T, void> {
  const finish = items.return.bind(items)
  items.return = value => {
    endSource()
    return finish(value)
  }
  return items
}
