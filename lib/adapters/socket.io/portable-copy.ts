// Copies a value of the application, such as `socket.data`, into a form that can be sent to another process.
import { types } from 'node:util'

/**
 * Returns a copy that `v8.serialize` accepts. Bytes, dates, maps, sets, big integers and cycles are kept; functions and
 * symbols are left out. An object with a `toJSON` method is replaced by its result: the copy has no methods, so it
 * could not hide its private fields when the receiver passes it on to a browser.
 */
export function portableCopy(value: unknown): unknown {
  return copyValue(value, '', new Map())
}

type Copies = Map<object, unknown>

function copyValue(value: unknown, key: string, copies: Copies): unknown {
  if (!isObject(value)) return isPortable(value) ? value : undefined
  if (copies.has(value)) return copies.get(value)
  if (!('toJSON' in value) || typeof value.toJSON !== 'function' || isAtomic(value))
    return copyContent(value, value, copies)
  const replacement: unknown = value.toJSON(key)
  return isObject(replacement) ? copyContent(replacement, value, copies) : copyValue(replacement, key, copies)
}

/** Registers the copy for `original` before it is filled, so that a reference back to `original` finds it. */
function copyContent(source: object, original: object, copies: Copies): unknown {
  if (isAtomic(source) || types.isNativeError(source)) return source
  const register = <Copy>(copy: Copy): Copy => {
    copies.set(original, copy)
    return copy
  }
  if (types.isMap(source)) {
    const map = register(new Map())
    for (const [key, item] of source) map.set(copyValue(key, '', copies), copyValue(item, '', copies))
    return map
  }
  if (types.isSet(source)) {
    const set = register(new Set())
    for (const item of source) set.add(copyValue(item, '', copies))
    return set
  }
  if (Array.isArray(source)) {
    const list = register<unknown[]>([])
    for (const [at, item] of source.entries()) list.push(copyValue(item, String(at), copies))
    return list
  }
  const record = register({})
  for (const [key, item] of Object.entries(source)) {
    if (!isPortable(item)) continue
    // An assignment would set the prototype if the key is `__proto__`.
    Object.defineProperty(record, key, { value: copyValue(item, key, copies), enumerable: true })
  }
  return record
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null
}

function isPortable(value: unknown): boolean {
  return typeof value !== 'function' && typeof value !== 'symbol'
}

/** Whether `v8.serialize` keeps the object whole. Buffers and dates have a `toJSON` method that must not be called. */
function isAtomic(value: object): boolean {
  const { isArrayBuffer, isArrayBufferView, isBoxedPrimitive, isDate, isRegExp } = types
  return isArrayBufferView(value) || isArrayBuffer(value) || isDate(value) || isRegExp(value) || isBoxedPrimitive(value)
}
