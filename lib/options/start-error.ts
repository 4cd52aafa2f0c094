// Explains startup errors that different options or permissions would fix. A message names only what the system has
// reported: the failed call shows whether the address or the data directory is at fault.
import { ownerAdvice } from '../base/errors/error-causes.ts'
import { StrettoError } from '../base/errors/errors.ts'
import { type OptionText, optionError, optionText } from '../base/errors/option-text.ts'
import { errorText, systemErrorCode, UsageError } from '../base/errors/usage-error.ts'
import { formatAddress } from './address.ts'
import type { ServerOptions } from './options.ts'

/** Codes of system errors about a path that this process cannot use. */
const unusablePath: ReadonlySet<string> = new Set([
  'EACCES',
  'EPERM',
  'EROFS',
  'ENOTDIR',
  'EEXIST',
  'ELOOP',
  'ENAMETOOLONG'
])

/**
 * A UsageError for system errors that other options or permissions would fix; null for anything else. `isEmbedded`: the
 * node shares its process with an application, which may be what listens at its address.
 */
export function startErrorOf(
  error: unknown,
  options: Pick<ServerOptions, 'listen' | 'dataDir'>,
  isEmbedded = false
): UsageError | null {
  const code = systemErrorCode(error)
  if (code === undefined) return null
  if (error instanceof StrettoError) return code === 'BAD_REQUEST' ? new UsageError(error.message) : null
  const text = explain(error as NodeJS.ErrnoException, code, options, isEmbedded)
  return text === null ? null : optionError(text, message => new UsageError(message, { cause: error, code }))
}

function explain(
  error: NodeJS.ErrnoException,
  code: string,
  { listen, dataDir }: Pick<ServerOptions, 'listen' | 'dataDir'>,
  isEmbedded: boolean
): OptionText | null {
  const address = formatAddress(listen)
  const remedy = optionText`choose another --listen address`
  if (code === 'EADDRINUSE') {
    const fault = isEmbedded
      ? 'is already in use: stop the process that listens there'
      : 'is in use by another process: stop it'
    return optionText`${address} ${fault}, or ${remedy}`
  }
  if (code === 'EADDRNOTAVAIL') return optionText`${address} is not an address of this machine: ${remedy}`
  if (code === 'ENOTFOUND') return optionText`no address was found for the name ${listen.host}: ${remedy}`
  if (!unusablePath.has(code)) return null
  if (error.syscall === 'listen') return optionText`cannot listen on ${address} (${errorText(error)}): ${remedy}`
  return optionText`cannot write to ${dataDir} (${errorText(error)}): correct that, or choose another --data-dir${ownerAdvice(error)}`
}
