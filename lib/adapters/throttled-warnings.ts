// Reports failures that have no caller to throw to as process warnings, without flooding the log during an outage.
import { textOfThrown } from '../base/errors/message-text.ts'

const intervalMs = 10_000

/** Emits the first warning of each kind immediately, and a count of further ones every ten seconds. */
export class ThrottledWarnings {
  readonly #suppressed = new Map<string, { count: number; reason: string }>()

  /**
   * @param kind what has failed; one of a few fixed sentences
   * @param cause an error, or a sentence with the reason
   */
  warn(kind: string, cause: unknown): void {
    const reason = textOfThrown(cause)
    const suppressed = this.#suppressed.get(kind)
    if (suppressed === undefined) {
      this.#emit(kind, `${kind}: ${reason}`)
      return
    }
    suppressed.count++
    suppressed.reason = reason
  }

  #emit(kind: string, text: string): void {
    process.emitWarning(text)
    const suppressed = { count: 0, reason: '' }
    this.#suppressed.set(kind, suppressed)
    setTimeout(() => {
      this.#suppressed.delete(kind)
      if (suppressed.count > 0)
        this.#emit(kind, `${kind}: ${suppressed.reason} (${suppressed.count} more since the last warning)`)
    }, intervalMs).unref()
  }
}
