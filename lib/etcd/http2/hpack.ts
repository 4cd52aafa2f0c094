// Header compression of HTTP/2 (RFC 7541): the decoder, and an encoder without a dynamic table.
import { ConnectionError } from './frames.ts'
import { decodeHuffman } from './huffman.ts'

export interface HeaderField {
  readonly name: string
  readonly value: string
  /** What it may be in a request; most fields come from a table, where this is known. */
  readonly kind: 'pseudo' | 'regular' | 'malformed'
}

/** The size of the dynamic table in bytes, with `fieldOverhead` for each entry. It is the protocol's default. */
const tableBytesMax = 4_096
const fieldOverhead = 32
/**
 * Evicted fields are removed in batches of this size, because Go clients add one field and evict one with each call.
 */
const forgottenMax = 128
/** The limit for all headers of a request, counted in the same way. */
export const headerListBytesMax = 65_536
const validName = /^:?[!#$%&'*+\-.^_`|~0-9a-z]+$/
const invalidValue = /[\0\r\n]/
const integerMax = 2 ** 28
const pseudoHeaders = new Set([':method', ':scheme', ':authority', ':path'])
/** They belong to HTTP/1.1. */
const connectionHeaders = new Set(['connection', 'keep-alive', 'proxy-connection', 'transfer-encoding', 'upgrade'])

const staticTable: readonly HeaderField[] = [
  ':authority',
  ':method GET',
  ':method POST',
  ':path /',
  ':path /index.html',
  ':scheme http',
  ':scheme https',
  ':status 200',
  ':status 204',
  ':status 206',
  ':status 304',
  ':status 400',
  ':status 404',
  ':status 500',
  'accept-charset',
  'accept-encoding gzip, deflate',
  ...'accept-language accept-ranges accept access-control-allow-origin age allow authorization cache-control'.split(
    ' '
  ),
  ...'content-disposition content-encoding content-language content-length content-location content-range'.split(' '),
  ...'content-type cookie date etag expect expires from host if-match if-modified-since if-none-match'.split(' '),
  ...'if-range if-unmodified-since last-modified link location max-forwards proxy-authenticate'.split(' '),
  ...'proxy-authorization range referer refresh retry-after server set-cookie strict-transport-security'.split(' '),
  ...'transfer-encoding user-agent vary via www-authenticate'.split(' ')
].map(line => {
  const [name, ...value] = line.split(' ')
  return fieldOf(name!, value.join(' '))
})

/** Decodes the header blocks of one connection, and keeps its dynamic table. */
export class HpackDecoder {
  /** Added by the client; the newest one is last, and has the first index after the static table. */
  readonly #added: HeaderField[] = []
  /** The number of evicted fields at the start of `#added`. */
  #forgotten = 0
  #addedBytes = 0
  #bytesMax = tableBytesMax
  #block: Buffer = Buffer.alloc(0)
  #at = 0

  /**
   * Decodes a header block; null if it is too large. Each block changes the table, so none may be skipped.
   * @throws ConnectionError
   */
  decode(block: Buffer): HeaderField[] | null {
    this.#block = block
    this.#at = 0
    const fields: HeaderField[] = []
    let bytes = 0
    while (this.#at < block.length) {
      const field = this.#next(bytes === 0)
      if (field === null) continue
      bytes += sizeOf(field)
      if (bytes <= headerListBytesMax) fields.push(field)
    }
    return bytes <= headerListBytesMax ? fields : null
  }

  /** Null for a change of the size of the table, which is allowed `atStart` of a block. */
  #next(atStart: boolean): HeaderField | null {
    const first = this.#block[this.#at]!
    if (first >= 0x80) return this.#indexed(this.#integer(7))
    if (first >= 0x40) {
      const field = this.#literal(6)
      this.#add(field)
      return field
    }
    // Literals that intermediaries may not compress are nothing special for the last receiver.
    if (first < 0x20) return this.#literal(4)
    const bytesMax = this.#integer(5)
    if (!atStart || bytesMax > tableBytesMax) throw malformed()
    this.#bytesMax = bytesMax
    this.#evict()
    return null
  }

  #indexed(index: number): HeaderField {
    const position = this.#added.length - (index - staticTable.length)
    const field = index <= staticTable.length ? staticTable[index - 1] : this.#added[position]
    if (field === undefined || position < this.#forgotten) throw malformed()
    return field
  }

  #literal(prefixBits: number): HeaderField {
    const index = this.#integer(prefixBits)
    const name = index === 0 ? this.#text() : this.#indexed(index).name
    const value = this.#text()
    return fieldOf(name, value)
  }

  #add(field: HeaderField): void {
    this.#added.push(field)
    this.#addedBytes += sizeOf(field)
    this.#evict()
  }

  #evict(): void {
    while (this.#addedBytes > this.#bytesMax) this.#addedBytes -= sizeOf(this.#added[this.#forgotten++]!)
    if (this.#forgotten < forgottenMax) return
    this.#added.splice(0, this.#forgotten)
    this.#forgotten = 0
  }

  #integer(prefixBits: number): number {
    const max = 2 ** prefixBits - 1
    let value = this.#byte() & max
    if (value < max) return value
    for (let factor = 1; factor < integerMax; factor *= 0x80) {
      const byte = this.#byte()
      value += (byte & 0x7f) * factor
      if (byte < 0x80) return value
    }
    throw malformed()
  }

  #text(): string {
    const isCompressed = this.#block[this.#at]! >= 0x80
    const length = this.#integer(7)
    const end = this.#at + length
    if (end > this.#block.length) throw malformed()
    const start = this.#at
    this.#at = end
    return isCompressed ? decodeHuffman(this.#block, start, end) : this.#block.toString('latin1', start, end)
  }

  #byte(): number {
    const byte = this.#block[this.#at++]
    if (byte === undefined) throw malformed()
    return byte
  }
}

function fieldOf(name: string, value: string): HeaderField {
  const isPseudo = name.startsWith(':')
  const isForbidden = isPseudo
    ? !pseudoHeaders.has(name)
    : connectionHeaders.has(name) || (name === 'te' && value !== 'trailers')
  if (isForbidden || !validName.test(name) || invalidValue.test(value)) return { name, value, kind: 'malformed' }
  return { name, value, kind: isPseudo ? 'pseudo' : 'regular' }
}

function sizeOf({ name, value }: HeaderField): number {
  return name.length + value.length + fieldOverhead
}

function malformed(): ConnectionError {
  return new ConnectionError('compression', 'the headers are malformed')
}

/**
 * The block for these headers, whose names and values are ASCII. It can be sent on any connection, any number of times.
 */
export function encodeHeaders(headers: Readonly<Record<string, string>>): Buffer {
  return Buffer.concat(
    Object.entries(headers).flatMap(([name, value]) => {
      const index = staticTable.findIndex(field => field.name === name && field.value === value)
      return index === -1 ? [Buffer.of(0), encodeText(name), encodeText(value)] : [Buffer.of(0x81 + index)]
    })
  )
}

function encodeText(text: string): Buffer {
  const length = [Math.min(0x7f, text.length)]
  if (text.length >= 0x7f) {
    let rest = text.length - 0x7f
    for (; rest >= 0x80; rest = Math.floor(rest / 0x80)) length.push((rest % 0x80) + 0x80)
    length.push(rest)
  }
  return Buffer.concat([Buffer.from(length), Buffer.from(text, 'latin1')])
}
