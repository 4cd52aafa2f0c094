// Recognizes the values whose content JSON drops without an error.
import { type CheckedCall, reportLoss } from './warning.ts'

type Fields = Readonly<Record<string, unknown>>

export const lostNumberText = 'turns NaN and Infinity into null: pass a finite number, null or a string'

/** These classes keep their content outside of their properties. Their tags also hold in another realm. */
const opaqueTagPattern =
  / ((?:Weak)?(?:Map|Set)|Error|RegExp|ArrayBuffer|Blob|Response|Headers|FormData|URLSearchParams|Generator|Iterator)]$/

/** Does not call `then`, which would start the query of a query builder. With `toJSON`, a value has chosen its form. */
export function isUnawaited(value: unknown): boolean {
  return isObject(value) && typeof value['then'] === 'function' && typeof value['toJSON'] !== 'function'
}

/** Examines an object without `toJSON`, but not its properties. */
export function checkLostContent(call: CheckedCall, value: object): void {
  if (isUnawaited(value)) return reportLoss(call, 'loses the value of a promise in JSON: `await` it first')
  if (Symbol.asyncIterator in value)
    return reportLoss(call, 'loses the items of a range or stream in JSON: read them into an array first')
  const [, tag] = opaqueTagPattern.exec(Object.prototype.toString.call(value)) ?? []
  if (tag) reportLoss(call, `loses the content of each ${tag} in JSON: convert it to an array or a plain object`)
}

/**
 * A schema whose fields are all optional takes a promise or a Map for an object without fields. Other schemas convert
 * such values on purpose, so what was `stored` decides.
 */
export function checkEmptiedInput(call: CheckedCall, input: unknown, stored: unknown): void {
  if (!isObject(input) || !isObject(stored) || typeof input['toJSON'] === 'function') return
  const names = Object.keys(stored)
  if (isUnawaited(input) || (names.length === 0 && input['size'])) checkLostContent(call, input)
  for (const name of names) checkEmptiedInput(call, input[name], stored[name])
}

function isObject(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null
}
