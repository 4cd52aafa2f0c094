// Detects errors that mean that the process or the system has no free file descriptor. They say nothing about a file.
import { causesOf } from './error-causes.ts'

/** Node begins the message of a file operation with the code, and ends that of a thread that cannot start with it. */
const codeInText = /(^|: )E[MN]FILE(:|$)/
/** LevelDB reports only the text of the C library. The last of these is that of musl. */
const libraryText = /: (too many open files( in system)?|no file descriptors available)$/i

export function isDescriptorShortage(error: unknown): boolean {
  return causesOf(error).some(
    ({ code, message }) =>
      code === 'EMFILE' || code === 'ENFILE' || codeInText.test(message) || libraryText.test(message)
  )
}
