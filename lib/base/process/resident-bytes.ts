// Reads the memory of the process. On Linux, that needs a free file descriptor.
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
