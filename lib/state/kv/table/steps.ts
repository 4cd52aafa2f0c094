// Long work of a command, written as a generator so that the node can end its turn at each `yield`.
//
// Each `yield` reports the units of work since the one before, and the caller decides when to pause. No result may
// depend on where it pauses, because replicas do that at different places.

/** A unit takes some microseconds at most: it is a row that is visited, or an entry that is staged or stored. */
export type CommandSteps<Result = void> = Generator<number, Result, void>

/** The result of work that is short in some cases, and then needs no steps. */
export type InSteps<Result> = Result | CommandSteps<Result>

/** Reading or scanning this many bytes is one unit of work. */
const bytesPerUnit = 512

export function workOfBytes(bytes: number): number {
  return 1 + Math.floor(bytes / bytesPerUnit)
}

export function isSteps<Result>(work: InSteps<Result>): work is CommandSteps<Result> {
  return typeof work === 'object' && work !== null && 'next' in work
}

export function* asSteps<Result>(work: InSteps<Result>): CommandSteps<Result> {
  return isSteps(work) ? yield* work : work
}

/** Does work that is known to be short within the current turn. */
export function withoutPause<Result>(steps: CommandSteps<Result>): Result {
  for (;;) {
    const next = steps.next()
    if (next.done === true) return next.value
  }
}
