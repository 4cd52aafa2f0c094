// Reads the memory of the process. On Linux, that needs a free file descriptor.
import { readFileSync } from 'node:fs'
import { isDescriptorShortage } from '../errors/error-causes.ts'

let lastBytes = 0

/** Returns the resident set size, or the last known one while no descriptor is free. */
export function residentBytes(): number {
  try {
    lastBytes = process.memoryUsage.rss()
  } catch (error) {
    if (!isDescriptorShortage(error)) throw error
  }
  return lastBytes
}

/**
 * Returns the resident memory without mapped files, which the kernel can drop when a container is full. It is null
 * where the system does not report that, and while no descriptor is free.
 */
export function anonymousBytes(): number | null {
  try {
    const kibibytes = /^RssAnon:\s*(\d+)/m.exec(readFileSync('/proc/self/status', 'latin1'))?.[1]
    return kibibytes === undefined ? null : 1_024 * Number(kibibytes)
  } catch {
    return null
  }
}
