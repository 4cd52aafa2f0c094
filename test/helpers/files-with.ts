// Searches the bytes of all files below a directory.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { systemErrorCode } from '../../lib/base/errors/usage-error.ts'
import { pathsUnder } from './portable-paths.ts'

/**
 * Returns the files that contain one of the texts, as it is or in hexadecimal, which a manifest uses for keys. Call it
 * before an erasure too, to prove that no compression or encoding hides the texts.
 */
export function filesWith(directory: string, ...texts: readonly string[]): string[] {
  const forms = texts.flatMap(text => [text, Buffer.from(text).toString('hex')])
  return pathsUnder(directory).filter(name => {
    try {
      const bytes = readFileSync(join(directory, name))
      return forms.some(form => bytes.includes(form))
    } catch (error) {
      // A running node removes files.
      if (['EISDIR', 'ENOENT'].includes(systemErrorCode(error) ?? '')) return false
      throw error
    }
  })
}
