// An `AbortSignal` that is created on first use, as is the error that it aborts with. Creating them takes longer than
// everything else that a client does for a free lock, and most holders use neither.
import { currentScope, type Scope } from '../../base/process/async-scope.ts'

/** Records an abort cheaply, and creates the signal and its reason only if they are read. */
export class LazySignal {
  #controller: AbortController | null = null
  /** The listeners belong to the holder, whereas one renewal or connection serves many holders. */
  #scope: Scope | null = null
  #createReason: (() => unknown) | null = null

  get isAborted(): boolean {
    return this.#createReason !== null
  }

  get signal(): AbortSignal {
    if (this.#controller === null) {
      this.#controller = new AbortController()
      this.#scope = currentScope()
      if (this.#createReason !== null) this.#controller.abort(this.#createReason())
    }
    return this.#controller.signal
  }

  /** Only the first reason counts. */
  abort(createReason: () => unknown): void {
    if (this.#createReason !== null) return
    this.#createReason = createReason
    this.#scope?.(() => this.#controller!.abort(createReason()))
  }
}
