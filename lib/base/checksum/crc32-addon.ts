// Loads the optional addon that computes CRC-32. The build replaces this file, because the bundler of an application
// must not look for the addon.
import { createRequire } from 'node:module'

export type Crc32 = (bytes: Uint8Array, before: number) => number

/** Returns undefined if the addon is not installed, or cannot be loaded on this platform. */
export function loadCrc32Addon(): Crc32 | undefined {
  try {
    return (createRequire(import.meta.url)('@node-rs/crc32') as { readonly crc32: Crc32 }).crc32
  } catch {
    return undefined
  }
}
