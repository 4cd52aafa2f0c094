// The layout of a table: columns between borders, as wide as their content or as the terminal allows.
import stringWidth from 'string-width'

type Row = readonly string[]
/** Makes a string bold, or grey. */
type Style = (style: 'bold' | 'grey', text: string) => string

const columnWidthMin = 10

/** A table for the terminal, whose columns can be narrowed by wrapping their cells. */
export class Table {
  readonly #head: Row
  readonly #style: Style
  /** 0: without a limit. Not every terminal knows its size: that of a container may have 0 columns. */
  readonly #terminalWidth: number
  /** The widths of the columns, without padding. */
  readonly #widths: number[]
  #rows: Row[] = []

  constructor(head: Row, terminalWidth: number, style: Style) {
    this.#head = head
    this.#style = style
    this.#terminalWidth = terminalWidth
    this.#widths = head.map(name => stringWidth(name))
  }

  get fits(): boolean {
    return this.#terminalWidth === 0 || this.#width <= this.#terminalWidth
  }

  get #width(): number {
    return this.#widths.reduce((sum, width) => sum + width + 3, 1)
  }

  add(rows: readonly Row[]): void {
    for (const row of rows) {
      for (const [at, cell] of row.entries()) this.#widths[at] = Math.max(this.#widths[at]!, stringWidth(cell))
      this.#rows.push(row)
    }
  }

  /** The lines above the rows. */
  begin(): string {
    const names = this.#lines(this.#head).map(cells => this.#join(cells.map(cell => this.#style('bold', cell))))
    return [this.#border('┌┬┐'), ...names, this.#border('├┼┤')].join('\n')
  }

  /** The lines of the rows that were added since the last call. */
  take(): string[] {
    const rows = this.#rows
    this.#rows = []
    return rows.flatMap(row => this.#lines(row).map(cells => this.#join(cells)))
  }

  end(): string {
    return this.#border('└┴┘')
  }

  #border([left, middle, right]: Iterable<string> & string): string {
    return this.#style(
      'grey',
      `${left}${this.#fitting()
        .map(width => '─'.repeat(width + 2))
        .join(middle)}${right}`
    )
  }

  #join(cells: Row): string {
    const line = this.#style('grey', '│')
    return `${line} ${cells.join(` ${line} `)} ${line}`
  }

  /** Returns the lines of a row, with its cells wrapped and padded. */
  #lines(row: Row): string[][] {
    const widths = this.#fitting()
    const wrapped = row.map((cell, at) => wrap(cell, widths[at]!))
    return Array.from({ length: Math.max(...wrapped.map(lines => lines.length)) }, (_, line) =>
      wrapped.map((lines, at) => {
        const text = lines[line] ?? ''
        return text + ' '.repeat(Math.max(0, widths[at]! - stringWidth(text)))
      })
    )
  }

  /** The widths with a narrower widest column if the table does not fit. */
  #fitting(): readonly number[] {
    if (this.fits) return this.#widths
    const widest = this.#widths.indexOf(Math.max(...this.#widths))
    const width = this.#widths[widest]! - this.#width + this.#terminalWidth
    return this.#widths.with(widest, Math.max(columnWidthMin, width))
  }
}

const characters = new Intl.Segmenter()

function wrap(text: string, width: number): string[] {
  if (stringWidth(text) <= width) return [text]
  const lines = ['']
  let length = 0
  for (const { segment } of characters.segment(text)) {
    const own = stringWidth(segment)
    if (length + own > width) {
      lines.push('')
      length = 0
    }
    lines[lines.length - 1] += segment
    length += own
  }
  return lines
}
