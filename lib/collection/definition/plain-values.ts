// Validates the values that programs give for fields. They may come from the body of a request.
import { refuseInput } from '../../base/errors/errors.ts'
import { utf8 } from '../../client/values/encoding.ts'
import type { FieldValue } from '../../protocol/kv/indexes/definition.ts'

/** `subject` names the value in a message. @throws StrettoError BAD_REQUEST, TOO_LARGE */
export function toFieldValue(value: unknown, subject: string): FieldValue {
  if (value === null || typeof value === 'boolean') return value
  if (typeof value === 'string') return utf8.encode(value)
  // Adding 0 turns -0 into 0.
  if (typeof value === 'number' && !Number.isNaN(value)) return value + 0
  if (isDate(value) && !Number.isNaN(value.getTime())) return utf8.encode(value.toISOString())
  refuseInput(`${subject} must be a string, a number, a boolean, a valid date or null`)
}

/** Unlike `instanceof`, this also recognizes the dates of another realm. */
export function isDate(value: unknown): value is Date {
  return Object.prototype.toString.call(value) === '[object Date]'
}

/** A map or a promise has no properties of its own, so it would count as an empty filter. */
export function isPlainObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return Object.prototype.toString.call(value) === '[object Object]'
}

/** @throws StrettoError BAD_REQUEST */
export function propertiesOf(value: unknown, subject: string): [string, unknown][] {
  return isPlainObject(value) ? Object.entries(value) : refuseInput(`${subject} must be an object`)
}
