// Decodes text that people save, pipe or type: UTF-8, UTF-16, or an encoding that they state.

interface Decoder {
  decode(bytes?: Uint8Array, options?: { readonly stream: boolean }): string
}

/** All runtimes have it, but the types of the language do not. */
declare const TextDecoder: new (encoding: string, options?: { readonly fatal: boolean }) => Decoder

/** @throws SyntaxError that says in one line why the bytes are no text */
export function textOf(bytes: Uint8Array): string {
  return new TextReader().read(bytes, true)
}

/** Reads text that arrives in parts. */
export class TextReader {
  readonly #stated: string | undefined
  readonly #advice: string
  /** The first bytes are held back until they can show a byte order mark. */
  #beginning = new Uint8Array(0)
  #encoding = ''
  #decoder: Decoder | null = null
  #lines = 1
  /** Reads the same bytes as UTF-8, as long as they are valid in it. */
  #utf8Decoder: Decoder | null = null
  #isAscii = true

  /**
   * @param encoding - The encoding of a text whose beginning shows no other one.
   * @param advice - What the user can do about bytes that are not valid.
   */
  constructor(encoding?: string, advice = 'save the text as UTF-8') {
    this.#stated = encoding
    this.#advice = advice
  }

  /** A code page accepts almost any bytes, but its own letters are hardly ever valid UTF-8. */
  get mayMisreadUtf8(): boolean {
    return this.#utf8Decoder !== null && !this.#isAscii
  }

  /** The text of the next bytes. @throws SyntaxError that says in one line why they are no text */
  read(part: Uint8Array, isLast = false): string {
    const bytes = this.#beginning.length === 0 ? part : new Uint8Array([...this.#beginning, ...part])
    this.#beginning = new Uint8Array(0)
    if (this.#decoder === null) {
      if (bytes.length < 3 && !isLast) {
        this.#beginning = bytes.slice()
        return ''
      }
      if (bytes[0] === 0x1f && bytes[1] === 0x8b)
        throw new SyntaxError('it is compressed: unpack it first, with gunzip')
      if (String.fromCharCode(...bytes.subarray(0, 4)) === 'PK\u0003\u0004')
        throw new SyntaxError('it is a ZIP archive or a workbook: unpack it, or save the sheet as CSV')
      this.#encoding = encodingOf(bytes) ?? this.#stated ?? 'utf-8'
      this.#decoder = new TextDecoder(this.#encoding, { fatal: true })
      if (!this.#encoding.startsWith('utf-')) this.#utf8Decoder = new TextDecoder('utf-8', { fatal: true })
    }
    this.#tryUtf8(bytes)
    let text: string
    try {
      // Without `stream`, Node takes windows-1252 for Latin-1, which has no euro sign.
      text = this.#decoder.decode(bytes, { stream: true }) + (isLast ? this.#decoder.decode() : '')
    } catch {
      throw this.#fault(new TextDecoder(this.#encoding).decode(bytes), '\ufffd')
    }
    // No text has it, but UTF-32 and binary files do.
    if (text.includes('\0')) throw this.#fault(text, '\0')
    // Instead of failing, a decoder returns these control characters for bytes that its code page does not have.
    const control = this.#encoding.startsWith('utf-') ? null : /[\x80-\x9f]/.exec(text)
    if (control !== null) throw this.#fault(text, control[0])
    this.#lines += lineFeedsIn(text)
    return text
  }

  #tryUtf8(bytes: Uint8Array): void {
    try {
      if (/\P{ASCII}/u.test(this.#utf8Decoder?.decode(bytes, { stream: true }) ?? '')) this.#isAscii = false
    } catch {
      this.#utf8Decoder = null
    }
  }

  #fault(text: string, mark: string): SyntaxError {
    const line = this.#lines + lineFeedsIn(text.slice(0, Math.max(0, text.indexOf(mark))))
    const name = this.#encoding.replace(/^utf-(\d+).*/, 'UTF-$1')
    return new SyntaxError(`line ${line} is not valid ${name}: ${this.#advice}`)
  }
}

/** Detects the encoding from the byte order mark, or from the zero byte that the first character has in UTF-16. */
function encodingOf([first, second, third]: Uint8Array): string | null {
  if (first === 0xef && second === 0xbb && third === 0xbf) return 'utf-8'
  if ((first === 0xff && second === 0xfe) || (first !== 0 && second === 0)) return 'utf-16le'
  return (first === 0xfe && second === 0xff) || (first === 0 && second !== 0) ? 'utf-16be' : null
}

function lineFeedsIn(text: string): number {
  let count = 0
  for (let at = text.indexOf('\n'); at !== -1; at = text.indexOf('\n', at + 1)) count++
  return count
}
