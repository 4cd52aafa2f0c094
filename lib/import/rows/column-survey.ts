// Decides which type to suggest for one column without a type. Where its cells have two meanings, that type is text.
import { errorText } from '../../base/errors/usage-error.ts'
import { quoteEscaped, type TypeName } from '../../export/columns.ts'
import type { SuggestedOption } from '../cells/cell-error.ts'
import { valueOfCell } from '../cells/cell-values.ts'
import type { Notation } from '../cells/notation.ts'
import { looksLikeNull, nullOptionFor } from '../cells/null-markers.ts'
import type { ColumnReading } from './readings.ts'

export interface ColumnAdvice {
  /** Null for ordinary text. */
  readonly type: TypeName | null
  readonly options: readonly SuggestedOption[]
  /** What the user must know to check the advice. */
  readonly remarks: readonly TextInLine[]
}

interface TextInLine {
  readonly text: string
  readonly line: number
}

/** A column is ordinary text if it has more different outliers, or fewer values for each of them. */
const outliersMax = 8
const valuesPerOutlier = 2
/** A column of a few words, such as a status, is not examined further after it has begun with this many. */
const leadingMisfitsMax = 1_000

/** Databases write these for null, and they are worth a remark even among other strings. */
const databaseNulls: readonly string[] = ['NULL', 'null', '\\N', '#N/A']
const codeNamePattern =
  /phone(?: ?n(?:o|um|umber))?\W*$|telefon|\b(?:tel|fax|mobile?|msisdn|zip(?:code)?|postal|post(?:al)? ?code|plz|isbn|ean)\b/i
/**
 * Ten or more digits are rarely an amount, unless they are the seconds or milliseconds since 1970. pandas appends `.0`
 * in a column with missing values.
 */
const longCodePattern = /^(?!1\d{9}(?:\d{3})?\b)\d{10,}(?:\.0)?$/

const codeText = 'may be a phone number or a code: if it is an amount'
const none: readonly ColumnReading[] = []

/** Sees each cell of its column once. */
export class ColumnSurvey {
  readonly #name: string
  readonly #notation: Notation
  /** The readings that fit all values so far. A value is a cell that is neither empty nor an outlier. */
  #readings: readonly ColumnReading[]
  #values = 0
  #longCodes = 0
  /** The first line of each text that looks like null, or that fits none of the readings. */
  readonly #outliers = new Map<string, number>()
  /** The number of outliers that do not look like null. */
  #misfits = 0
  /** The value that has ruled out the best reading most recently, or else the first value. */
  #decisive: TextInLine | null = null
  /** The first value with a separator, whose meaning can depend on an option. */
  #separated: TextInLine | null = null

  constructor(name: string, readings: readonly ColumnReading[], notation: Notation) {
    this.#name = name
    this.#readings = readings
    this.#notation = notation
  }

  get isEmpty(): boolean {
    return this.#values === 0 && this.#outliers.size === 0
  }

  get demandsType(): boolean {
    if (this.isEmpty || this.#readings[0]?.type === null) return false
    return this.#readings.some(
      ({ demandsType, fits }) => demandsType === true && [...this.#outliers.keys()].every(fits)
    )
  }

  /** The option that the values of this column prove for the whole file. */
  get provenOption(): SuggestedOption | undefined {
    const [first, second] = this.#alternatives()
    return second === undefined && this.#misfits === 0 && !this.#hasCodes() ? first?.option : undefined
  }

  add(cell: unknown, line: number): void {
    if (cell === null) return
    if (typeof cell !== 'string') this.#readings = none
    else if (this.#readings.length > 0) this.#addText(cell.trim(), line)
    else if (this.#notation.isCsv && databaseNulls.includes(cell)) this.#addOutlier(cell, line)
  }

  /** @param settled - The values of options on which all columns that prove one agree. */
  advise(settled: ReadonlyMap<string, string | undefined>): ColumnAdvice {
    const outliers = Array.from(this.#outliers, ([text, line]) => ({ text, line }))
    if (this.#readings.length === 0 || this.#values < Math.max(1, this.#misfits * valuesPerOutlier)) {
      const nulls = outliers.filter(({ text }) => databaseNulls.includes(text))
      return {
        type: null,
        options: [],
        remarks: nulls.map(each => remark(each, 'stays text: if it means null, name it in --null'))
      }
    }
    const { type, options, remarks } = this.#adviseOnValues(settled)
    const all = [
      ...remarks,
      ...outliers.map(each =>
        remark(each, 'keeps the column from being converted: if it means null, name it in --null')
      )
    ]
    if (this.#misfits > 0) return { type: 'text', options: [], remarks: all }
    return { type, options: [...options, ...outliers.map(({ text }) => nullOptionFor(this.#name, text))], remarks: all }
  }

  #addText(text: string, line: number): void {
    const { isCsv } = this.#notation
    if (isCsv && text === '') return
    if (isCsv && looksLikeNull(text)) return this.#addOutlier(text, line)
    const fitting = this.#outliers.has(text) ? none : this.#readingsOf(text)
    if (isCsv && fitting.length === 0) {
      this.#misfits++
      return this.#addOutlier(text, line)
    }
    if (this.#values++ === 0 || fitting[0] !== this.#readings[0]) this.#decisive = { text, line }
    if (this.#separated === null && /\d[.,/'\u2019\s-]\d/.test(text)) this.#separated = { text, line }
    if (longCodePattern.test(text)) this.#longCodes++
    this.#readings = fitting
  }

  #readingsOf(text: string): readonly ColumnReading[] {
    const { type, demandsType, fits } = this.#readings[0]!
    // After the first value, all readings are of one kind, and each of its conversions accepts the standard form.
    const isStandardDate = type === null || (demandsType === true && (type === 'date' || type === 'utc'))
    const isStandard =
      this.#values > 0 && (isStandardDate ? fits(text) : type === 'number' && /^[1-9]\d{0,14}$/.test(text))
    return this.#readings.filter(each => (isStandard && each.resembles === undefined) || each.fits(text))
  }

  #addOutlier(text: string, line: number): void {
    if (!this.#outliers.has(text)) this.#outliers.set(text, line)
    const hasOnlyWords = this.#values === 0 && this.#misfits > leadingMisfitsMax
    if (this.#outliers.size > outliersMax || hasOnlyWords) this.#readings = none
  }

  #adviseOnValues(settled: ReadonlyMap<string, string | undefined>): ColumnAdvice {
    const { type, option, resembles, needsRounding } = this.#readings[0]!
    const example = this.#decisive!
    if (resembles !== undefined)
      return keepText({ line: example.line, text: this.#obstacleTo(resembles, example.text) })
    if (this.#hasCodes()) return keepText(remark(example, `${codeText}, use the type ${type}`))
    if (type === 'json' && !this.#outliers.has('null') && this.#readings.some(each => each.type === 'text[]'))
      return keepText(remark(example, 'is an empty array with the type text[], and an empty object with the type json'))
    if (needsRounding === true) return { type, options: [['--round']], remarks: [] }
    const alternatives = this.#alternatives()
    const isPlain = option === undefined && (type !== 'number' || alternatives.length < 2)
    if (isPlain) return { type, options: [], remarks: [] }
    const chosen = alternatives.find(({ option }) => settled.get(option![0]) === option![1])
    if (chosen !== undefined) return { type: chosen.type, options: [chosen.option!], remarks: [] }
    const choices = alternatives.map(({ option }) => `${option![0]} '${option![1]}'`).join(' or ')
    return keepText(remark(this.#separated ?? example, `can have the type ${type} only with ${choices}`))
  }

  /** The best reading for each value of an option that fits the column. */
  #alternatives(): readonly ColumnReading[] {
    const [best] = this.#readings
    if (this.#separated === null && best?.option === undefined) return none
    return this.#readings.filter(({ type, option }) => type === best!.type && option !== undefined)
  }

  #hasCodes(): boolean {
    if (this.#readings[0]?.type?.startsWith('number') !== true) return false
    const words = this.#name.replaceAll(/[_\d]|(?<=[a-z])(?=[A-Z])/g, ' ')
    return codeNamePattern.test(words) || 2 * this.#longCodes > this.#values
  }

  #obstacleTo(type: TypeName, text: string): string {
    const [symbol] = /[\p{Sc}%]/u.exec(text) ?? []
    if (symbol !== undefined)
      return `${quoteEscaped(text)} stays text because of '${symbol}': for numbers, export the column without that symbol`
    try {
      valueOfCell(text, type, this.#notation, () => {})
    } catch (error) {
      return errorText(error) + (/\d/.test(text) ? '' : '; if it means null, name it in --null')
    }
    return `${quoteEscaped(text)} ${/^[+0]/.test(text) ? `${codeText}, use the type ${type}` : 'keeps the column from being converted'}`
  }
}

function remark({ text, line }: TextInLine, predicate: string): TextInLine {
  return { line, text: `${quoteEscaped(text)} ${predicate}` }
}

function keepText(reason: TextInLine): ColumnAdvice {
  return { type: 'text', options: [], remarks: [reason] }
}
