// The kinds of figures that reports show, and how a number is written for people.

export interface Metric {
  /** The name of the figure in a sample. */
  readonly name: string
  /** The words before the number, which may be none. */
  readonly label: string
  readonly unit: string
  /** More of a rate is better, and less of a time or a cost. */
  readonly kind: 'rate' | 'time' | 'cost'
}

export function rateMetric(name: string, unit: string, label = ''): Metric {
  return { name, label, unit, kind: 'rate' }
}

export function timeMetric(name: string, label: string, unit = 'ms'): Metric {
  return { name, label, unit, kind: 'time' }
}

export function costMetric(name: string, label: string, unit = 'ms'): Metric {
  return { name, label, unit, kind: 'cost' }
}

export const latencyMetrics = [timeMetric('p50Ms', 'median'), timeMetric('p99Ms', 'p99')] as const

/** Rounds to three digits, because no measurement here is more exact. */
export function numberText(number: number): string {
  return number.toLocaleString(
    'en',
    Math.abs(number) < 1 ? { maximumFractionDigits: 2 } : { maximumSignificantDigits: 3 }
  )
}

/** For example `1 caller` or `1,000 callers`. */
export function countText(count: number, noun: string): string {
  return `${count.toLocaleString('en')} ${noun}${count === 1 ? '' : 's'}`
}
