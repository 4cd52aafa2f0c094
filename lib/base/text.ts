// Decodes text that people save, pipe or type: UTF-8 or UTF-16, with or without a byte order mark.

interface Decoder {
  decode(bytes: Uint8Array, options?: { readonly stream: boolean }): string
}

/** All runtimes have it, but the types of the language do not. */
declare const TextDecoder: new (encoding: string, options?: { readonly fatal: boolean }) => Decoder

/** @throws SyntaxError that says in one line why the bytes are no text */
export function textOf(bytes: Uint8Array): string {
  return new TextReader().read(bytes, true)
}

/** Reads text that arrives in parts. */
export class TextReader {
  /** The first byte is held back, because it alone does not determine the encoding. */
  #beginning = new Uint8Array(0)
  #encoding = ''
  #decoder: Decoder | null = null
  #lines = 1

  /** The text of the next bytes. @throws SyntaxError that says in one line why they are no text */
  read(part: Uint8Array, isLast = false): string {
    const bytes = this.#beginning.length === 0 ? part : new Uint8Array([...this.#beginning, ...part])
    this.#beginning = new Uint8Array(0)
    if (this.#decoder === null) {
      if (bytes.length < 2 && !isLast) {
        this.#beginning = bytes.slice()
        return ''
      }
      if (bytes[0] === 0x1f && bytes[1] === 0x8b)
        throw new SyntaxError('it is compressed: unpack it first, with gunzip')
      if (String.fromCharCode(...bytes.subarray(0, 4)) === 'PK\u0003\u0004')
        throw new SyntaxError('it is a ZIP archive or a workbook: unpack it, or save the sheet as CSV')
      this.#encoding = encodingOf(bytes)
      this.#decoder = new TextDecoder(this.#encoding, { fatal: true })
    }
    let text: string
    try {
      text = this.#decoder.decode(bytes, { stream: !isLast })
    } catch {
      throw this.#fault(new TextDecoder(this.#encoding).decode(bytes), '\ufffd')
    }
    // No text has it, but UTF-32 and binary files do.
    if (text.includes('\0')) throw this.#fault(text, '\0')
    this.#lines += lineFeedsIn(text)
    return text
  }

  #fault(text: string, mark: string): SyntaxError {
    const line = this.#lines + lineFeedsIn(text.slice(0, Math.max(0, text.indexOf(mark))))
    const name = this.#encoding.startsWith('utf-16') ? 'UTF-16' : 'UTF-8'
    return new SyntaxError(`line ${line} is not valid ${name}: save the text as UTF-8`)
  }
}

/** Detects the encoding from the byte order mark, or from the zero byte that the first character has in UTF-16. */
function encodingOf([first, second]: Uint8Array): string {
  if ((first === 0xff && second === 0xfe) || (first !== 0 && second === 0)) return 'utf-16le'
  return (first === 0xfe && second === 0xff) || (first === 0 && second !== 0) ? 'utf-16be' : 'utf-8'
}

function lineFeedsIn(text: string): number {
  let count = 0
  for (let at = text.indexOf('\n'); at !== -1; at = text.indexOf('\n', at + 1)) count++
  return count
}
