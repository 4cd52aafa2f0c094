// Certificates and keys in PEM format, as people save them.
import { textOf } from '../../base/text.ts'

/** Whether the value of an option is PEM itself, as a platform passes it in a variable, and not the name of a file. */
export function isPem(value: string): boolean {
  return value.includes('-----BEGIN ')
}

/** The PEM in such a value. Some platforms can pass a line break only as `\n`. */
export function pemInValue(value: string): string {
  return pemOf(value).replaceAll('\\n', '\n')
}

/** The text of a PEM file in any encoding. The blocks in it are ASCII; the comments between them have no meaning. */
export function pemOf(content: string | Uint8Array): string {
  if (typeof content === 'string') return content.replace(/^\ufeff/, '')
  try {
    return textOf(content)
  } catch {
    return Buffer.from(content).toString('latin1')
  }
}
