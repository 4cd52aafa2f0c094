// Distinguishes errors that mean lost data on disk from those that say nothing about the data.
import { isError, StrettoError } from './errors.ts'

/** Other read errors, for example of a process with too many open files, say nothing about the data. */
export function isLostSector({ cause }: StrettoError): boolean {
  return isError(cause) && (cause as { readonly code?: unknown }).code === 'EIO'
}

/** True if the data that were read are corrupt. */
export function isCorruption(error: unknown): error is StrettoError {
  return error instanceof StrettoError && error.code === 'CORRUPT'
}

/** True if the data that could not be read are corrupt, or in a sector that the disk refuses to read. */
export function isDataLoss(error: unknown): error is StrettoError {
  return isCorruption(error) || (error instanceof StrettoError && error.code === 'UNAVAILABLE' && isLostSector(error))
}
