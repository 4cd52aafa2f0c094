// The Huffman code for header strings in HTTP/2 (RFC 7541, appendix B).
import { ConnectionError } from './frames.ts'

/**
 * The length in bits of each byte's code. The code is canonical: codes of equal length are in the order of their bytes.
 */
const codeLengths = [
  [13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28],
  [28, 28, 28, 28, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 28],
  [6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6],
  [5, 5, 5, 6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12, 10],
  [13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7],
  [7, 7, 7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6],
  [15, 5, 6, 5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5],
  [6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28],
  [20, 22, 20, 20, 22, 22, 22, 23, 22, 23, 23, 23, 23, 23, 24, 23],
  [24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24],
  [22, 21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23],
  [21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22, 23, 22, 22, 23],
  [26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25],
  [19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27],
  [20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23],
  [26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27, 26]
].flat()
const endOfText = 256
codeLengths[endOfText] = 30

/**
 * The code as a tree: two children for each node. A child is a node, or the complement of a byte; 0 while it is free.
 */
const tree = buildTree()
const paddingBitsMax = 7

function buildTree(): Int16Array {
  const nodes = new Int16Array(2 * codeLengths.length)
  const symbols = [...codeLengths.keys()].sort((a, b) => codeLengths[a]! - codeLengths[b]! || a - b)
  let nodeCount = 1
  let code = 0
  let length = 0
  for (const symbol of symbols) {
    code *= 2 ** (codeLengths[symbol]! - length)
    length = codeLengths[symbol]!
    let node = 0
    for (let bit = length - 1; bit > 0; bit--) {
      const child = 2 * node + ((code >>> bit) & 1)
      nodes[child] ||= nodeCount++
      node = nodes[child]!
    }
    nodes[2 * node + (code & 1)] = ~symbol
    code++
  }
  return nodes
}

/** The text between these positions. @throws ConnectionError */
export function decodeHuffman(bytes: Uint8Array, start: number, end: number): string {
  let text = ''
  let node = 0
  let bitsSinceSymbol = 0
  let isPadding = true
  for (let at = start; at < end; at++) {
    const byte = bytes[at]!
    for (let shift = 7; shift >= 0; shift--) {
      const bit = (byte >>> shift) & 1
      const next = tree[2 * node + bit]!
      bitsSinceSymbol++
      if (bit === 0) isPadding = false
      if (next >= 0) {
        node = next
        continue
      }
      if (~next === endOfText) throw malformed()
      text += String.fromCharCode(~next)
      node = 0
      bitsSinceSymbol = 0
      isPadding = true
    }
  }
  if (bitsSinceSymbol > paddingBitsMax || !isPadding) throw malformed()
  return text
}

function malformed(): ConnectionError {
  return new ConnectionError('compression', 'a header has a malformed Huffman code')
}
