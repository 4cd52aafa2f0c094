// The story of a random test: its events in order, each with its notable effects below it.
export class Story {
  readonly #lines: string[] = []
  #events = 0

  /** The first event describes the start, and has the number 0. */
  addEvent(text: string): void {
    // The YAML of a failure would wrap a long line that does not begin with a space.
    this.#lines.push(`${String(this.#events++).padStart(4)}. ${text}`)
  }

  addEffect(text: string): void {
    this.#lines.push(`        ${text}`)
  }

  toString(): string {
    return this.#lines.join('\n')
  }
}
