// The files of the console, which the build creates from lib/console.
// It also inserts them here; a source tree reads them.
import { readFileSync } from 'node:fs'

export type ConsoleFile = 'console.js' | 'style.css'

export function readConsoleFile(name: ConsoleFile): Buffer {
  return readFileSync(new URL(`../../../dist/console/${name}`, import.meta.url))
}
