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
  return spreadOf(own.rounds.map((figure, round) => figure / other.rounds[round]!))
}

export function medianOf(figures: readonly number[]): number {
  return quantileOf(figures, 0.5)
}

/** Interpolates between neighbours, so that the median of an even number of rounds favours neither system. */
export function quantileOf(figures: readonly number[], share: number): number {
  const sorted = figures.toSorted((a, b) => a - b)
  const place = share * (sorted.length - 1)
  const [below, above] = [sorted[Math.floor(place)]!, sorted[Math.ceil(place)]!]
  return rounded(below + (above - below) * (place % 1), digits)
}

export function rounded(value: number, decimals: number): number {
  return Number(value.toFixed(decimals))
}
