// Estimates the time that a run has left, and shortens the turns of a run that would miss its time limit.

/** Shorter turns would measure too few calls, so a very slow machine exceeds the limit instead. */
const timeFactorMin = 0.25

export class Timetable {
  readonly #totalMs: number
  readonly #limitMs: number
  #doneMs = 0

  /** `totalMs` is the expected time of all steps. */
  constructor(totalMs: number, limitMs: number) {
    this.#totalMs = totalMs
    this.#limitMs = limitMs
  }

  get doneShare(): number {
    return Math.min(1, this.#doneMs / this.#totalMs)
  }

  complete(expectedMs: number): void {
    this.#doneMs += expectedMs
  }

  /** The factor for the durations of the remaining turns. */
  timeFactor(elapsedMs: number): number {
    return Math.max(timeFactorMin, Math.min(1, (this.#limitMs - elapsedMs) / this.#unshortenedMs(elapsedMs)))
  }

  leftMs(elapsedMs: number): number {
    return this.timeFactor(elapsedMs) * this.#unshortenedMs(elapsedMs)
  }

  /** The more steps are done, the more their speed counts, so that one slow start does not decide the estimate. */
  #unshortenedMs(elapsedMs: number): number {
    const restMs = Math.max(1, this.#totalMs - this.#doneMs)
    return (restMs * (elapsedMs + restMs)) / this.#totalMs
  }
}
