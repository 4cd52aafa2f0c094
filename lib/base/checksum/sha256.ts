// SHA-256 for code that the console uses too. Node's function is much faster than `sha256-browser.ts`.
import { hash } from 'node:crypto'

export function sha256(message: Uint8Array): Uint8Array {
  return hash('sha256', message, 'buffer')
}
