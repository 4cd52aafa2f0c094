// Sums up a figure that was measured in several rounds, as its median and its range.
import { rounded } from '../measure.ts'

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

/** Divides the figure of each round by the other one of the same round. */
export function ratioOf(own: Spread, other: Spread): Spread {
  return spreadOf(own.rounds.map((figure, round) => figure / other.rounds[round]!))
}

/** Interpolates between neighbours, so that the median of an even number of rounds favours neither system. */
export function quantileOf(figures: readonly number[], share: number): number {
  const sorted = figures.toSorted((a, b) => a - b)
  const place = share * (sorted.length - 1)
  const [below, above] = [sorted[Math.floor(place)]!, sorted[Math.ceil(place)]!]
  return rounded(below + (above - below) * (place % 1), digits)
}
