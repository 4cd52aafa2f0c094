// Reads a file with a secret of a node, which other users of the machine must not be able to read.
import { readFileSync, statfsSync, statSync } from 'node:fs'
import { textOf } from '../base/text.ts'
import { errorText, UsageError } from '../base/usage-error.ts'
import { secretBytesMax } from '../network/secret-value.ts'

/** `TMPFS_MAGIC` of Linux. */
const tmpfsType = 0x0102_1994

/** The content of a file with a secret, which `what` names. @throws UsageError */
export function readSmallFile(file: string, what: string): Buffer {
  try {
    const { mode, size } = statSync(file)
    if (size > secretBytesMax) throw new UsageError(`${what} in ${file} is larger than ${secretBytesMax} bytes`)
    if (process.platform !== 'win32' && (mode & 0o007) !== 0 && !isMountedSecret(file, mode)) {
      throw new UsageError(`${what} in ${file} is readable by all users: run chmod 600 ${file}`)
    }
    return readFileSync(file)
  } catch (error) {
    if (error instanceof UsageError) throw error
    throw new UsageError(`cannot read ${what}: ${errorText(error)}`)
  }
}

/**
 * Docker and Kubernetes make secrets readable by all users of a container, where only the node runs: as a file that
 * nobody can change, or in a file system in memory. Nobody could run chmod there.
 */
function isMountedSecret(file: string, mode: number): boolean {
  return (mode & 0o222) === 0 || ((mode & 0o002) === 0 && statfsSync(file).type === tmpfsType)
}

/**
 * A secret in UTF-16, or with a byte order mark, as the bytes of its characters.
 * Any other secret is bytes, not text: returns `bytes`.
 */
export function withoutEncoding(bytes: Buffer): Buffer {
  let text: string
  try {
    text = textOf(bytes)
  } catch {
    return bytes
  }
  const plain = Buffer.from(text)
  if (plain.equals(bytes)) return bytes
  if (plain.equals(bytes.subarray(-plain.length))) return plain
  const characters = Buffer.from(text, 'latin1')
  return characters.toString('latin1') === text ? characters : bytes
}
