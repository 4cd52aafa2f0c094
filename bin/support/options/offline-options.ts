// Shared by the commands that work on files, without a cluster: the option `--output` and one-line file system errors.
import { type Command, Option } from 'commander'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { errorText, systemErrorCode, UsageError } from '../../../lib/base/errors/usage-error.ts'
import { OpenError } from '../../../lib/storage/log/errors.ts'
import type { Output } from '../output/print.ts'

export interface OfflineOptions {
  readonly output?: Exclude<Output, 'value'>
}

export function addOutputOption(command: Command): void {
  const text = 'output format: table or json (default: table on a terminal, else json)'
  command.addOption(new Option('-o, --output <format>', text).choices(['table', 'json']))
}

/** Runs `work`. Errors that another path, other permissions or a stopped node would fix become a UsageError. */
export async function runOffline<T>(work: () => Promise<T>): Promise<T> {
  try {
    return await work()
  } catch (error) {
    if (error instanceof OpenError) throw new UsageError(error.message)
    if (error instanceof StrettoError && error.code === 'BAD_REQUEST') throw new UsageError(error.message)
    const code = systemErrorCode(error)
    if (code === 'ENOENT') throw new UsageError(errorText(error))
    if (code === 'EACCES' || code === 'EPERM' || code === 'EROFS' || code === 'ENOTDIR' || code === 'EISDIR') {
      throw new UsageError(`cannot access the file or directory: ${errorText(error)}`)
    }
    throw error
  }
}
