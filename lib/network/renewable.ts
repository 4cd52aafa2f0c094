// Lets a client use secrets and certificates whose files are replaced while it runs.
import { statSync } from 'node:fs'
import { errorText } from '../base/errors/usage-error.ts'

/**
 * Calls `read` now, and again at each call of the returned function. Only the first call may throw. A later fault is
 * usually a file that is being written, so the previous value remains in use, and `warn` is called once.
 */
export function renewable<Value>(read: (previous: Value | null) => Value, warn: (fault: string) => void): () => Value {
  let value = read(null)
  let reported: string | null = null
  return () => {
    try {
      value = read(value)
      reported = null
    } catch (error) {
      const fault = errorText(error)
      if (fault !== reported) warn(fault)
      reported = fault
    }
    return value
  }
}

/** Only such a file can be read twice. A pipe, as in `--token-file <(command)`, would be empty or would block. */
export function isRegularFile(path: string): boolean {
  try {
    return statSync(path).isFile()
  } catch {
    return false
  }
}
