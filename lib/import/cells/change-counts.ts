// Counts how an import changes cells, and where it chooses one of two meanings, for each kind and column.
import { quoteEscaped } from '../../export/columns.ts'

const keepAsText = 'to keep such cells as they are, give the column the type text'

const descriptions = {
  nullMarker: ['read a text of --null as null'],
  quotedMarker: ['kept a quoted text of --null', 'if it means null, name the column in --null'],
  blank: ['read a blank string as null'],
  rounded: ['rounded a number'],
  thousands: ['removed thousands separators'],
  numberPrefix: ['removed leading zeros or a plus sign', keepAsText],
  ambiguousPoint: [
    'read a point before three digits as the decimal mark',
    "add --decimal-mark ',' if 1.250 means 1250, and --decimal-mark '.' if not"
  ],
  microseconds: ['cut off the microseconds', keepAsText],
  leapSecond: ['replaced a leap second with the next second', keepAsText],
  offset: ['converted the time to UTC'],
  localDate: ['rewrote a local date'],
  unwrapped: ['unwrapped values of MongoDB'],
  wrapped: ['kept objects such as $oid and $date', 'to store their plain values, add --unwrap'],
  unescaped: ['decoded backslash escapes'],
  escaped: ['kept what looks like a backslash escape', 'if it is one, use --quoting backslash'],
  unquoted: ['removed quotation marks', 'add --quoting none if they belong to the text, and --quoting double if not'],
  joinedLines: [
    'read lines that look like rows as quoted text',
    'add --quoting none if they are rows, and --quoting double if not'
  ],
  rowNumber: ['left out the number of the row', 'to keep it, add --first-column NAME']
} satisfies Record<string, readonly [change: string, advice?: string]>

/** `decimalPoint` is not reported. It is a point that cannot separate thousands, and settles `ambiguousPoint`. */
export type CellChange = keyof typeof descriptions | 'decimalPoint'

/** Records a change of the cell that is being converted. */
export type NoteChange = (change: CellChange) => void

interface Count {
  readonly firstLine: number
  lastLine: number
  rows: number
}

/** Rows of JSON can be maps, in which every row has names of its own. Further columns share their counts. */
const columnsMax = 1_600

/** A row counts once for each kind and column, also if its cell is an array. */
export class ChangeCounts {
  readonly #fromLine: number
  readonly #columns = new Map<string | null, Map<CellChange, Count>>()

  constructor(fromLine: number) {
    this.#fromLine = fromLine
  }

  add(change: CellChange, column: string, line: number): void {
    if (line < this.#fromLine) return
    const counts = this.#columns.get(column) ?? this.#countsOfNew(column)
    const count = counts.get(change)
    if (count === undefined) counts.set(change, { firstLine: line, lastLine: line, rows: 1 })
    else if (count.lastLine !== line) {
      count.lastLine = line
      count.rows++
    }
  }

  *describe(placeOf: (line: number) => string): Generator<string> {
    for (const [column, counts] of this.#columns) {
      for (const [change, { firstLine, rows }] of counts) {
        if (change === 'decimalPoint' || (change === 'ambiguousPoint' && counts.has('decimalPoint'))) continue
        const [text, ...advice] = descriptions[change]
        const where = `${rows === 1 ? '1 row,' : `${rows} rows, first`} in ${placeOf(firstLine)}`
        yield [`${subjectOf(column)}: ${text} in ${where}`, ...advice].join('; ')
      }
    }
  }

  #countsOfNew(column: string): Map<CellChange, Count> {
    const name = this.#columns.size < columnsMax ? column : null
    if (!this.#columns.has(name)) this.#columns.set(name, new Map())
    return this.#columns.get(name)!
  }
}

function subjectOf(column: string | null): string {
  if (column === null) return 'further columns'
  return column === '' ? 'the unnamed column' : `column ${quoteEscaped(column)}`
}
