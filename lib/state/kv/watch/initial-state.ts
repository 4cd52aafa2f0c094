// Sends the current entries to a watch, page by page, all from one revision.
import type { Cancel } from '../../../base/env.ts'
import { asStrettoError, StrettoError } from '../../../base/errors/errors.ts'
import { keyBytes } from '../../../protocol/kv/key-text.ts'
import { readEntry } from '../../../protocol/kv/queries.ts'
import { keyAfter } from '../../../protocol/kv/watches.ts'
import { unpack } from '../../../protocol/msgpack.ts'
import type { WatchSink } from '../../watch-feed.ts'
import { batchBytesMax, type WatchHubView } from './types.ts'
import type { InitialState, ServedWatch } from './watch.ts'

interface InitialStateOwner {
  readonly sink: WatchSink
  /** All entries have been sent; the watch is now at their revision. */
  sent(): void
  /** The entries cannot be read. */
  failed(error: StrettoError): void
  /** Called once, before `sent` and `failed`: the sender holds no resources any more. */
  released(): void
}

export function newInitialState(anew: boolean): InitialState {
  return { revision: 0, after: null, anew, source: null, page: null }
}

/**
 * Holds an open scan until all entries are sent, or until the watch is stalled and others wait or it takes too long.
 */
export class InitialStateSender {
  readonly #hub: WatchHubView
  readonly #watch: ServedWatch
  readonly #state: InitialState
  readonly #owner: InitialStateOwner
  #reading = false
  #cancelStallTimer: Cancel | null = null

  constructor(hub: WatchHubView, watch: ServedWatch, owner: InitialStateOwner) {
    this.#hub = hub
    this.#watch = watch
    this.#state = watch.initialState!
    this.#owner = owner
    this.#open()
  }

  /** Requests the next page if the watch has credit and the connection accepts data. */
  pump(): void {
    const { source } = this.#state
    if (source === null || this.#reading) return
    if (this.#watch.credit <= 0 || !this.#owner.sink.open) return this.#stall()
    this.#endStall()
    this.#reading = true
    source.page(Math.min(this.#watch.credit, batchBytesMax), (error, page) => {
      this.#reading = false
      if (this.#state.source !== source) return
      if (error === null) this.#sendPage(page.bytes, page.last)
      else this.#fail(asStrettoError(error))
    })
  }

  /** Releases the scan. */
  close(): void {
    if (this.#state.source === null) return
    this.#endStall()
    this.#state.source.close()
    this.#state.source = null
    this.#state.page = null
    this.#owner.released()
  }

  #open(): void {
    const { parts } = this.#hub
    const { revision, after } = this.#state
    const from = keyBytes(this.#watch.from)
    const to = this.#watch.to === null ? null : keyBytes(this.#watch.to)
    const rest = { limit: 0, reverse: false, keysOnly: false, atRevision: revision }
    if (revision === 0) this.#state.revision = parts.table.revision
    this.#state.source = parts.scan({ from: after === null ? from : keyAfter(after), to, ...rest })
  }

  #sendPage(body: Uint8Array, last: boolean): void {
    const { anew } = this.#state
    this.#state.anew = false
    this.#state.page = body
    this.#watch.credit -= body.length
    this.#owner.sink.entries(this.#watch.number, { anew, last, body })
    if (!last) return this.pump()
    this.close()
    this.#watch.position = this.#state.revision
    this.#owner.sent()
  }

  #stall(): void {
    if (this.#cancelStallTimer !== null) return
    const { parts, limits, initialStateLimit } = this.#hub
    this.#cancelStallTimer = parts.env.after(limits.stallMs, this.#pause)
    initialStateLimit.idle(this.#pause)
  }

  #endStall(): void {
    this.#cancelStallTimer?.()
    this.#cancelStallTimer = null
    this.#hub.initialStateLimit.busy(this.#pause)
  }

  /** Closes the scan of a stalled watch. It resumes after the last key, at the same revision. */
  readonly #pause = (): void => {
    const { page } = this.#state
    const last = page === null ? undefined : (unpack(page) as readonly never[]).slice(1).at(-1)
    if (last !== undefined) this.#state.after = new Uint8Array(readEntry(last).key)
    this.close()
  }

  #fail(error: StrettoError): void {
    this.close()
    this.#owner.failed(error)
  }
}
