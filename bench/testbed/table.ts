// The tables in which the workloads of the testbed present their figures.
import type { Spread } from './spread.ts'

export interface Table {
  readonly head: readonly string[]
  readonly rows: readonly string[][]
}

export function cellOf(value: string | number | Spread | null): string {
  if (value === null) return '-'
  if (typeof value === 'string') return value
  if (typeof value === 'number') return value.toFixed(value < 10 ? 2 : 1)
  return `${cellOf(value.median)} (${cellOf(value.min)} to ${cellOf(value.max)})`
}
