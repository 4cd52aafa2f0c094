// How the cells of a table are written, as far as the file and the options state it.

export const decimalMarks = ['.', ','] as const
export type DecimalMark = (typeof decimalMarks)[number]

export const dateOrders = ['dmy', 'mdy', 'ymd'] as const
export type DateOrder = (typeof dateOrders)[number]

export interface NotationOptions {
  /** Thousands separators are read only if it is stated. */
  readonly decimalMark?: DecimalMark | undefined
  readonly dateOrder?: DateOrder | undefined
  /** A year with two digits lies in the hundred years that begin with this one. */
  readonly earliestYear?: number | undefined
  readonly round?: boolean | undefined
}

export interface Notation extends NotationOptions {
  /** The cells are text, and not the values of a JSON object. */
  readonly isCsv: boolean
  /** Countries with decimal commas separate cells with semicolons, so `1.234` is likely to mean 1234. */
  readonly hasSemicolons: boolean
}
