// The script of the trace page, which the build creates from `view/`. It also inserts it here; a source tree reads it.
import { readFileSync } from 'node:fs'

export function readPageScript(): string {
  return readFileSync(new URL('../../../dist/console/trace.js', import.meta.url), 'utf8')
}
