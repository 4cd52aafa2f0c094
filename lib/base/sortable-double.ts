// Encodes a number in eight bytes that sort like the numbers. Keys and indexes store these bytes, so they never change.
//
// They are those of the double with its sign bit set, also for both zeros. For a negative number, all are inverted.

const bytes = /* @__PURE__ */ new Uint8Array(8)
const view = /* @__PURE__ */ new DataView(bytes.buffer)

/** Returns a string with one character for each byte. */
export function encodeSortableDouble(number: number): string {
  view.setFloat64(0, -Math.abs(number))
  if (number < 0) for (let at = 0; at < 8; at++) bytes[at]! ^= 0xff
  return String.fromCharCode(bytes[0]!, bytes[1]!, bytes[2]!, bytes[3]!, bytes[4]!, bytes[5]!, bytes[6]!, bytes[7]!)
}

export function decodeSortableDouble(byteAt: (offset: number) => number): number {
  const isNegative = byteAt(0) < 0x80
  for (let at = 0; at < 8; at++) bytes[at] = isNegative ? ~byteAt(at) : byteAt(at)
  return isNegative ? view.getFloat64(0) : -view.getFloat64(0)
}
