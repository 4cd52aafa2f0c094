// Converts between time and pixels: the visible part of the run, scrolling, zooming, and the ticks of the axis.

/** The visible part of the run, milliseconds. */
export interface TimeRange {
  readonly from: number
  readonly to: number
}

/** Smallest visible part, milliseconds. */
const viewMsMin = 0.05

/** Moves `view` into the run, with the same width if possible. */
export function keepWithin(view: TimeRange, whole: TimeRange): TimeRange {
  const width = Math.min(Math.max(view.to - view.from, viewMsMin), whole.to - whole.from)
  const from = Math.min(Math.max(view.from, whole.from), whole.to - width)
  return { from, to: from + width }
}

/** Zooms in for a `factor` below 1. The time `at` keeps its position. */
export function zoomed(view: TimeRange, factor: number, at: number, whole: TimeRange): TimeRange {
  const width = Math.min(Math.max((view.to - view.from) * factor, viewMsMin), whole.to - whole.from)
  const share = (at - view.from) / (view.to - view.from)
  const from = at - share * width
  return keepWithin({ from, to: from + width }, whole)
}

/** Scrolls by a share of the width. */
export function moved(view: TimeRange, share: number, whole: TimeRange): TimeRange {
  const ms = (view.to - view.from) * share
  return keepWithin({ from: view.from + ms, to: view.to + ms }, whole)
}

/** Scrolls so that `at` is visible, in the middle if it was not. */
export function showing(view: TimeRange, at: number, whole: TimeRange): TimeRange {
  const width = view.to - view.from
  const inner = width * 0.05
  if (at >= view.from + inner && at <= view.to - inner) return view
  return keepWithin({ from: at - width / 2, to: at + width / 2 }, whole)
}

/** About `countMax` round times in the view, and the number of decimals that they need. */
export function ticksOf(view: TimeRange, countMax: number): { readonly times: number[]; readonly digits: number } {
  const rough = (view.to - view.from) / Math.max(1, countMax)
  const power = 10 ** Math.floor(Math.log10(rough))
  const step = power * ([1, 2, 5].find(each => each * power >= rough) ?? 10)
  const times: number[] = []
  for (let count = Math.ceil(view.from / step); count * step <= view.to; count++) times.push(count * step)
  return { times, digits: Math.max(0, -Math.floor(Math.log10(step) + 1e-9)) }
}
