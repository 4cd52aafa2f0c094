// Finds the fields from which an import can form the key of every record of a table.
import { isPlainName, keyPartOf, keySeparator } from './columns.ts'
import type { TableRecord } from './table-record.ts'

/** A record with many equal values has too many combinations to try all. */
const candidatesMax = 100

/** Sees each record of a table once. */
export class KeyFields {
  #candidates: readonly (readonly string[])[] | null = null

  /** Null if no fields form all keys, so that the table needs a column for them. */
  get names(): readonly string[] | null {
    return this.#candidates?.[0] ?? null
  }

  add(record: TableRecord): void {
    this.#candidates = (this.#candidates ?? candidatesOf(record)).filter(names => keyOf(record, names) === record.key)
  }
}

function candidatesOf(record: TableRecord): readonly (readonly string[])[] {
  const usable = Object.keys(record.fields).filter(isPlainName)
  const complete: string[][] = []
  for (let begun: string[][] = [[]]; begun.length > 0; ) {
    const longer = begun.flatMap(names => usable.filter(name => !names.includes(name)).map(name => [...names, name]))
    complete.push(...longer.filter(names => keyOf(record, names) === record.key).slice(0, candidatesMax))
    begun = longer.filter(names => beginsKey(record, names)).slice(0, candidatesMax)
  }
  return complete
}

function beginsKey(record: TableRecord, names: readonly string[]): boolean {
  const beginning = keyOf(record, names)
  return beginning !== null && record.key.startsWith(beginning + keySeparator)
}

function keyOf({ fields }: TableRecord, names: readonly string[]): string | null {
  const parts = names.map(name => keyPartOf(fields[name]))
  const isValid = parts.every((part, at) => part !== null && (at === parts.length - 1 || !part.includes(keySeparator)))
  return isValid ? parts.join(keySeparator) : null
}
