// Reads a stored entry as a row of a table.
import { errorText, UsageError } from '../base/errors/usage-error.ts'
import { decodeText } from '../client/values/encoding.ts'
import { keyColumn, quoteEscaped, ttlColumn } from './columns.ts'
import { isFieldMap, parseWithWrittenNumbers } from './exact-json.ts'

export interface TableRecord {
  /** The key without the namespace of the table. */
  readonly key: string
  readonly json: string
  readonly fields: Readonly<Record<string, unknown>>
}

const strictDecoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

/** @throws UsageError if a table cannot represent the entry */
export function tableRecordOf(namespace: string, storedKey: string | Uint8Array, value: Uint8Array): TableRecord {
  try {
    const key = (typeof storedKey === 'string' ? storedKey : decodeStrictly('key', storedKey)).slice(namespace.length)
    if (key === '') throw new SyntaxError('its key is the prefix of the table')
    const json = decodeStrictly('value', value)
    const fields = /^\s*\{/.test(json) ? parseWithWrittenNumbers(json).value : null
    if (!isFieldMap(fields)) throw new SyntaxError('its value is not a JSON object')
    for (const name of [keyColumn, ttlColumn])
      if (Object.hasOwn(fields, name)) throw new SyntaxError(`it has a field named ${name}`)
    return { key, json, fields }
  } catch (error) {
    const key = quoteEscaped(typeof storedKey === 'string' ? storedKey : decodeText(storedKey))
    throw new UsageError(`${key} cannot be a row of a table: ${errorText(error)}`)
  }
}

/** Adds the remaining time as the last column. */
export function withTtl({ key, json, fields }: TableRecord, ttl: string): TableRecord {
  const member = `${Object.keys(fields).length === 0 ? '' : ','}"${ttlColumn}":"${ttl}"`
  return { key, json: `${json.trimEnd().slice(0, -1)}${member}}`, fields: { ...fields, [ttlColumn]: ttl } }
}

function decodeStrictly(what: string, bytes: Uint8Array): string {
  try {
    return strictDecoder.decode(bytes)
  } catch {
    throw new SyntaxError(`its ${what} is not UTF-8`)
  }
}
