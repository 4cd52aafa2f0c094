// Sums up a figure that was measured in several rounds, as its median and its range.

/** A figure of each round, with their median and range. */
export interface Spread {
  readonly median: number
  readonly min: number
  readonly max: number
  readonly rounds: readonly number[]
}

const digits = 3

export function spreadOf(figures: readonly number[]): Spread {
  const rounds = figures.map(figure => rounded(figure, digits))
  return { median: quantileOf(rounds, 0.5), min: Math.min(...rounds), max: Math.max(...rounds), rounds }
}

/** Divides the figure of each round by the other one of the same round. Null if that has no meaning. */
export function ratioOf(own: Spread | undefined, other: Spread | undefined): Spread | null {
  if (own === undefined || own.rounds.length !== other?.rounds.length || own.min < 0 || other.min <= 0) return null
  return spreadOfRatios(own.rounds.map((figure, round) => figure / other.rounds[round]!))
}

/** The median of an even number of ratios is a geometric mean. The arithmetic mean of 2 and 1/2 would be a win. */
export function spreadOfRatios(ratios: readonly number[]): Spread {
  const sorted = ratios.toSorted((a, b) => a - b)
  const median = Math.sqrt(sorted[(sorted.length - 1) >> 1]! * sorted[sorted.length >> 1]!)
  return { ...spreadOf(ratios), median: rounded(median, digits) }
}

export function medianOf(figures: readonly number[]): number {
  return quantileOf(figures, 0.5)
}

/** Interpolates linearly between neighbours. */
export function quantileOf(figures: readonly number[], share: number): number {
  const sorted = figures.toSorted((a, b) => a - b)
  const place = share * (sorted.length - 1)
  const [below, above] = [sorted[Math.floor(place)]!, sorted[Math.ceil(place)]!]
  return rounded(below + (above - below) * (place % 1), digits)
}

export function rounded(value: number, decimals: number): number {
  return Number(value.toFixed(decimals))
}
