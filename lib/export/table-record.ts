// Reads a stored entry as a row of a table.
import { errorText, UsageError } from '../base/errors/usage-error.ts'
import { decodeText } from '../client/values/encoding.ts'
import { keyColumn, quoteEscaped } from './columns.ts'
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
    if (Object.hasOwn(fields, keyColumn)) throw new SyntaxError(`it has a field named ${keyColumn}`)
    return { key, json, fields }
  } catch (error) {
    const key = quoteEscaped(typeof storedKey === 'string' ? storedKey : decodeText(storedKey))
    throw new UsageError(`${key} cannot be a row of a table: ${errorText(error)}`)
  }
}

function decodeStrictly(what: string, bytes: Uint8Array): string {
  try {
    return strictDecoder.decode(bytes)
  } catch {
    throw new SyntaxError(`its ${what} is not UTF-8`)
  }
}
