// Decides which fields of the records an exported table has, and which of its columns form the keys.
import { keyColumn, quoteEscaped } from './columns.ts'
import { KeyFields } from './key-fields.ts'
import type { TableRecord } from './table-record.ts'

/** A table with chosen columns has exactly these, because a program may read them by their position. */
export class ColumnChoice {
  /** Null if the table has all fields. */
  readonly names: readonly string[] | null
  readonly #keyFields = new KeyFields()
  readonly #unseen: Set<string>

  constructor(names: readonly string[] | null) {
    this.names = names
    this.#unseen = new Set(names?.filter(name => name !== keyColumn))
  }

  /** Sees each record once, and returns its chosen fields. */
  survey(record: TableRecord): TableRecord['fields'] {
    const chosen = this.names === null ? record : this.#select(record, this.names)
    this.#keyFields.add(chosen)
    return chosen.fields
  }

  get addsKeyColumn(): boolean {
    return this.names === null && this.#keyFields.names === null
  }

  /** Null if the chosen columns do not form the keys. */
  get key(): readonly string[] | null {
    return this.#keyFields.names ?? (this.names === null || this.names.includes(keyColumn) ? [keyColumn] : null)
  }

  /** An unknown name is no error, because an optional field can be absent from all records. */
  warnings(): readonly string[] {
    return Array.from(this.#unseen, name => `no record has the field ${quoteEscaped(name)}, which --columns names`)
  }

  #select(record: TableRecord, names: readonly string[]): TableRecord {
    const present = names.filter(name => Object.hasOwn(record.fields, name))
    for (const name of present) this.#unseen.delete(name)
    return { ...record, fields: Object.fromEntries(present.map(name => [name, record.fields[name]])) }
  }
}
