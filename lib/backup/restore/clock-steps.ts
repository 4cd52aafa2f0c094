// Finds a time in a generation whose dates go back somewhere, because a clock was wrong.
//
// The steps back divide the objects into runs with rising dates, and several runs may pass the same time. A run does
// not count if it only leaps over that time, by about as much as a step takes back: the clock has never shown it there.
// The time can be restored if exactly one run is left.
import { byPosition, delayMsMax, skewMsMax } from '../objects/catalog.ts'
import type { ObjectPosition } from '../objects/object-names.ts'
import type { GenerationContent } from './restorable-ranges.ts'

type Dated = Pick<ObjectPosition, 'index' | 'time'> & { readonly slackMs?: number }

/** Two neighbours in the log, the one with the earlier date first. */
export type DateSpan = readonly [Dated, Dated]

/**
 * Returns the largest step back, or 0 if there is none, and the places at which the clock has shown `time`.
 * @param previousEnd - The last date of the generation before this one; 0 for none.
 */
export function locateTime(
  content: GenerationContent,
  previousEnd: number,
  time: number
): { readonly stepMs: number; readonly places: readonly DateSpan[] } {
  const runs = runsOf(content, previousEnd)
  const steps = runs.slice(1).map((run, at): DateSpan => [run[0]!, runs[at]!.at(-1)!])
  const places = runs.flatMap(run => {
    const at = run.findIndex(each => each.time > time)
    if (at === 0 || (at === -1 && run.at(-1)!.time < time)) return []
    const place: DateSpan = [run[at - 1] ?? run.at(-1)!, run.at(at)!]
    return steps.some(step => coincide(step, place)) ? [] : [place]
  })
  return { stepMs: steps.reduce((most, [from, to]) => Math.max(most, to.time - from.time), 0), places }
}

function runsOf({ generation, states, logs, idleUntil }: GenerationContent, previousEnd: number): Dated[][] {
  const starts = [previousEnd, generation.time].filter(time => time > 0).map(time => ({ index: -1, time }))
  const runs: Dated[][] = []
  for (const each of [...starts, ...[...states, ...logs].toSorted(byPosition)]) {
    const isLater = ({ time, slackMs = delayMsMax }: Dated): boolean =>
      time - Math.min(slackMs, delayMsMax) > each.time + skewMsMax
    // The slack of the object that was written during a step hides that step, so the one before it is compared too.
    if (runs.at(-1)?.slice(-2).some(isLater) ?? true) runs.push([each])
    else runs.at(-1)!.push(each)
  }
  // A generation that has lost its record and all its data has only a head.
  if (runs.length === 0) return runs
  // These dates are lower bounds, so they contradict only a log object that was certainly written later.
  for (const end of idleUntil.filter(({ time }) => time > 0)) {
    const run = runs.at(-1)!
    const isLater = ({ index, time, slackMs = time }: Dated): boolean =>
      index <= end.index && time - slackMs > end.time + skewMsMax
    if (run.some(isLater)) runs.push([end])
    else if (end.index === run.at(-1)!.index && end.time > run.at(-1)!.time) run.push(end)
  }
  return runs
}

/** Whether the two spans of time share more than half of the longer one. */
function coincide([from, to]: DateSpan, [otherFrom, otherTo]: DateSpan): boolean {
  const sharedMs = Math.min(to.time, otherTo.time) - Math.max(from.time, otherFrom.time)
  return 2 * sharedMs > Math.max(to.time - from.time, otherTo.time - otherFrom.time)
}
