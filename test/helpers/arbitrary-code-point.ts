// The characters of random strings.
import fc from 'fast-check'

const surrogates = { first: 0xd800, count: 0x800 }

/**
 * Any code point except a surrogate, as the `unit` of `fc.string`. It draws the same as fast-check's unit `binary`,
 * which builds a table of all code points: that takes a second and 80 MiB in each process.
 */
export const anyCodePoint: fc.Arbitrary<string> = fc.nat({ max: 0x10ffff - surrogates.count }).map(
  number => String.fromCodePoint(number < surrogates.first ? number : number + surrogates.count),
  // With this inverse, fast-check also tries strings such as `__proto__`.
  text => {
    const point = typeof text === 'string' ? text.codePointAt(0) : undefined
    if (point === undefined || String.fromCodePoint(point) !== text) throw new Error('this is not one code point')
    return point < surrogates.first ? point : point - surrogates.count
  }
)
