// A query or a live query of a production client. Its answers are those of the model since the call, in their order.
import assert from 'node:assert/strict'
import { isDeepStrictEqual } from 'node:util'
import type { ModelQuery } from './queries.ts'

export class ClientRead {
  hasEnded = false
  readonly #query: ModelQuery
  /** The successive answers of the model. */
  readonly #answers: unknown[]
  /** The earliest of them that the last received answer can have been. */
  #position = -1

  constructor(query: ModelQuery) {
    this.#query = query
    this.#answers = [query.expected()]
  }

  get isCurrent(): boolean {
    return isDeepStrictEqual(this.#answers[this.#position], this.#answers.at(-1))
  }

  onApplied(): void {
    if (this.hasEnded) return
    const answer = this.#query.expected()
    if (!isDeepStrictEqual(answer, this.#answers.at(-1))) this.#answers.push(answer)
  }

  onAnswer(answer: unknown): void {
    assert.notDeepEqual(answer, this.#answers[this.#position], 'a live query yields only an answer that differs')
    this.#position = this.#answers.findIndex((each, at) => at > this.#position && isDeepStrictEqual(each, answer))
    assert.ok(this.#position >= 0, `an answer of ${this.#query.name} is one of the model, and never an earlier one`)
  }
}
