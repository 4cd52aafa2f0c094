// Tells from an error and its causes what has failed: the data on a disk, its space, or the supply of descriptors.
import { isError, StrettoError } from './errors.ts'

/** An error of an application may be its own cause. */
const causesMax = 16

/** Returns the error itself and its causes, the outermost first. */
export function causesOf(error: unknown): (Error & { readonly code?: unknown })[] {
  const causes: Error[] = []
  for (let at = error; isError(at) && causes.length < causesMax; at = at.cause) causes.push(at)
  return causes
}

/** The disk may refuse to read only for a moment, so a read is repeated after this time. */
export const readRetryMs = 1_000
/** A sector that is lost for good must not keep a member from its cluster, which has the same state. */
export const readAttemptsMax = 3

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

const diskFullCodes: readonly unknown[] = ['NO_SPACE', 'ENOSPC', 'EDQUOT']
/** LevelDB reports the text of the system error without its code. */
const diskFullText = /no space left|quota exceeded/i

/** True if the disk is full, or its quota is exhausted. */
export function isDiskFull(error: unknown): boolean {
  return causesOf(error).some(({ code, message }) => diskFullCodes.includes(code) || diskFullText.test(message))
}

/** Node begins the message of a file operation with the code, and ends that of a thread that cannot start with it. */
const shortageCode = /(^|: )E[MN]FILE(:|$)/
/** LevelDB reports only the text of the C library. The last of these is that of musl. */
const shortageText = /: (too many open files( in system)?|no file descriptors available)$/i

/** True if the process or the system has no free file descriptor. That says nothing about the file. */
export function isDescriptorShortage(error: unknown): boolean {
  return causesOf(error).some(
    ({ code, message }) =>
      code === 'EMFILE' || code === 'ENFILE' || shortageCode.test(message) || shortageText.test(message)
  )
}

/** What to append to an error about a data directory; empty unless access is denied. LevelDB reports only the text. */
export function ownerAdvice(error: unknown): string {
  if (!causesOf(error).some(({ message }) => /: permission denied(,|$)/i.test(message))) return ''
  return "; if a run as root has left files there, give the data directory back to the node's user with chown -R"
}
