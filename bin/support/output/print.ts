// Output formats of the commands: tables, JSON lines and plain values.
import { once } from 'node:events'
import { styleText } from 'node:util'
import { formatText } from '../../../lib/base/text/pasted-value.ts'
import { tupleKeyText } from '../../../lib/console/keys/tuple-key-text.ts'
import { isEntry, jsonOfEntry, type PlainEntry, textOfBytes } from '../../../lib/node/json-entry.ts'

export { formatText } from '../../../lib/base/text/pasted-value.ts'

export const outputs = ['table', 'json', 'value'] as const
export type Output = (typeof outputs)[number]

/** The format that `-o` names; without it, tables on a terminal and JSON lines otherwise. */
export function outputOf({ output }: { readonly output?: Output }): Output {
  return output ?? (process.stdout.isTTY ? 'table' : 'json')
}

/** Prints the object as one line. */
export function printJson(object: object): void {
  // The value is unchanged: this only escapes more characters, which JSON allows but a terminal would interpret.
  process.stdout.write(`${formatText(JSON.stringify(object))}\n`)
}

/** Prints the raw value and a line feed. */
export function printValue(value: string | number | Uint8Array): void {
  if (value instanceof Uint8Array) {
    process.stdout.write(value)
    process.stdout.write('\n')
  } else process.stdout.write(`${value}\n`)
}

/** Prints a result in the format that `-o` names. */
export function printResult(
  options: { readonly output?: Output },
  json: object,
  value: string | number | Uint8Array,
  text: string
): void {
  const output = outputOf(options)
  if (output === 'json') printJson(json)
  else if (output === 'value') printValue(value)
  else printLine(text)
}

/** Resolves when more can be printed: output that a slow reader has not taken yet is kept in memory. */
export async function outputDrained(): Promise<void> {
  if (process.stdout.writableNeedDrain) await once(process.stdout, 'drain')
}

export function printLine(text: string): void {
  process.stdout.write(`${text}\n`)
}

/** Prints a line on standard error. It may name keys and fields, so its control characters are escaped. */
export function printWarning(text: string): void {
  process.stderr.write(`${formatText(text)}\n`)
}

/** The number of characters in one write. */
const chunkCharacters = 65_536

/** Joins many small texts into few writes to standard output. Call `flush` at the end. */
export class ChunkedOutput {
  #chunk = ''

  /** Returns a promise if the caller has to wait for a slow reader. */
  write(text: string): Promise<void> | undefined {
    this.#chunk += text
    if (this.#chunk.length < chunkCharacters) return undefined
    this.flush()
    return outputDrained()
  }

  flush(): void {
    process.stdout.write(this.#chunk)
    this.#chunk = ''
  }
}

type Row = readonly (string | number)[]

export async function printTable(head: readonly string[], rows: readonly Row[]): Promise<void> {
  printLine(await tableText(head, rows))
}

/**
 * Formats a table that fits the terminal: first without the columns in `optional`, in that order, then with text that
 * is wrapped in its widest column.
 */
export async function tableText(
  head: readonly string[],
  rows: readonly Row[],
  optional: readonly string[] = [],
  terminalWidth = process.stdout.columns ?? 0
): Promise<string> {
  const { Table } = await import('./table.ts')
  const texts = rows.map(textsOf)
  let columns = [...head.keys()]
  let table = new Table(head, terminalWidth, styled)
  table.add(texts)
  for (const name of optional) {
    if (table.fits) break
    columns = columns.filter(at => head[at] !== name)
    const select = (row: readonly string[]): string[] => columns.map(at => row[at]!)
    table = new Table(select(head), terminalWidth, styled)
    table.add(texts.map(select))
  }
  return [table.begin(), ...table.take(), table.end()].join('\n')
}

function textsOf(row: Row): string[] {
  return row.map(cell => formatText(String(cell)))
}

/** Rows that decide the widths of the columns. A column becomes wider where a later row needs it. */
const rowsTogether = 100

/** Prints the rows while they arrive, and nothing if there are none. Returns their number. */
export async function printRows(head: readonly string[], rows: AsyncIterable<Row>): Promise<number> {
  const { Table } = await import('./table.ts')
  const table = new Table(head, process.stdout.columns ?? 0, styled)
  let count = 0
  const print = async (): Promise<void> => {
    if (count <= rowsTogether) printLine(table.begin())
    printLine(table.take().join('\n'))
    await outputDrained()
  }
  for await (const row of rows) {
    table.add([textsOf(row)])
    count++
    if (count % rowsTogether === 0) await print()
  }
  if (count % rowsTogether !== 0) await print()
  if (count > 0) printLine(table.end())
  return count
}

const entryHead = ['key', 'value', 'revision', 'created', 'version']

function rowOfEntry({ key, keyBytes, value, modRevision, createRevision, version }: PlainEntry): Row {
  return [formatKey(keyBytes ?? key), value === null ? '' : formatBytes(value), modRevision, createRevision, version]
}

export async function printEntries(entries: readonly PlainEntry[]): Promise<void> {
  await printTable(entryHead, entries.map(rowOfEntry))
}

/** Prints the entries while they arrive. Returns their number. */
export async function printArriving(entries: AsyncIterable<PlainEntry>): Promise<number> {
  return printRows(
    entryHead,
    (async function* () {
      for await (const entry of entries) yield rowOfEntry(entry)
    })()
  )
}

/** JSON of a previous entry; null if there was none. */
export function jsonOfPrevious(previous: unknown): object | null {
  return isEntry(previous) ? jsonOfEntry(previous) : null
}

const shownCharactersMax = 72

/** Formats bytes for a table: shortened text with control characters escaped, or the size of binary data. */
export function formatBytes(content: string | Uint8Array): string {
  const text = typeof content === 'string' ? content : textOfBytes(content)
  if (text === null) return `(${content.length} bytes)`
  const plain = formatText(text)
  return plain.length <= shownCharactersMax
    ? plain
    : `${plain.slice(0, shownCharactersMax)}... (${content.length} bytes)`
}

/** A tuple gets more room than other text, because its last part is usually what tells two keys apart. */
const tupleCharactersMax = 200

/** Formats a stored key for people: as its parts if it is a tuple, and otherwise like any bytes. */
export function formatKey(key: string | Uint8Array): string {
  const tuple = tupleKeyText(typeof key === 'string' ? key : (textOfBytes(key) ?? ''))
  return tuple === null || tuple.length > tupleCharactersMax ? formatBytes(key) : formatText(tuple)
}

/** The count with its noun, such as `1 key` or `2 keys`. */
export function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`
}

/** The text as one word of a shell. */
export function quotedForShell(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`
}

/** Like `quotedForShell`, but without quotes where a shell needs none. */
export function shellWord(text: string): string {
  return /^[\w,.:/-][\w,.:/=-]*$/.test(text) ? text : quotedForShell(text)
}

export function hasColour(): boolean {
  return process.stdout.isTTY && process.stdout.hasColors()
}

type Style = Parameters<typeof styleText>[0]

export function styled(style: Style, text: string): string {
  return hasColour() ? styleText(style, text) : text
}
