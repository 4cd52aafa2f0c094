// Computes the CRC-32 of two joined byte strings from their own CRCs, without reading the bytes again.
//
// A CRC is the remainder of a division of polynomials. Appending n bytes multiplies the remainder of the first string
// by x^(8n), and adds that of the second.

const polynomial = 0xedb88320

/** The product of two polynomials modulo that of CRC-32. The highest bit stands for x^0. */
function multiply(a: number, b: number): number {
  let product = 0
  for (let bits = a | 0, term = b | 0; bits !== 0; bits <<= 1) {
    if (bits < 0) product ^= term
    term = (term >>> 1) ^ (-(term & 1) & polynomial)
  }
  return product
}

/** Element n is the factor for 2^n appended bytes. The first is x^8. */
const factors = new Int32Array(32)
factors[0] = 1 << 23
for (let at = 1; at < factors.length; at++) factors[at] = multiply(factors[at - 1]!, factors[at - 1]!)

/** The CRC of two parts together, from the CRC of each and the length of the second. */
export function combineCrc32(first: number, second: number, secondBytes: number): number {
  let moved = first
  for (let rest = secondBytes, at = 0; rest !== 0; rest >>>= 1, at++) {
    if ((rest & 1) === 1) moved = multiply(factors[at]!, moved)
  }
  return (moved ^ second) >>> 0
}
