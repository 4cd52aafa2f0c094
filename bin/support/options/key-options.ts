// Keys and key ranges on the command line: text, or base64 for binary keys.
import type { Command } from 'commander'
import { UsageError } from '../../../lib/base/errors/usage-error.ts'
import type { Key } from '../../../lib/client/values/encoding.ts'
import { formatBytes, formatText } from '../output/print.ts'
import { CommandError, exitCode } from '../process/exit-code.ts'

export interface KeyOptions {
  readonly keyBase64?: boolean
}

export interface RangeOptions extends KeyOptions {
  readonly prefix?: boolean
  readonly rangeEnd?: string
}

export type RangeBounds = { readonly prefix: Key } | { readonly from: Key; readonly to: Key }

export function addKeyOption(command: Command): void {
  command.option('--key-base64', 'keys are in base64, for binary keys')
}

export function addRangeOptions(command: Command): void {
  command
    .option('--prefix', 'all keys that start with KEY')
    .option('--range-end <key>', 'all keys from KEY up to this one, exclusive')
  addKeyOption(command)
}

/** @throws UsageError */
export function keyOf(text: string, { keyBase64 = false }: KeyOptions): Key {
  return keyBase64 ? bytesOfBase64(text) : text
}

/**
 * The range selected by KEY with `--prefix` or `--range-end`; null for a single key.
 * @throws UsageError
 */
export function rangeOf(key: Key, options: RangeOptions): RangeBounds | null {
  const { prefix = false, rangeEnd } = options
  if (rangeEnd === undefined) return prefix ? { prefix: key } : null
  if (prefix) throw new UsageError('--prefix and --range-end cannot be used together')
  const to = keyOf(rangeEnd, options)
  if (Buffer.compare(Buffer.from(key), Buffer.from(to)) >= 0) {
    throw new UsageError(
      `--range-end '${formatText(rangeEnd)}' must be greater than '${formatBytes(key)}': the range is empty`
    )
  }
  return { from: key, to }
}

/** The prefix of the keys in a directory. Empty text stands for the first level. */
export function folderPrefix(text: string): string {
  return text === '' || text.endsWith('/') ? text : `${text}/`
}

/**
 * @param hint - What follows the message.
 * @throws CommandError if a key was not found
 */
export function refuseMissing(missing: readonly Key[], hint = ''): void {
  if (missing.length === 0) return
  const names = missing.map(key => `'${formatBytes(key)}'`)
  const subject = names.length === 1 ? 'key' : 'keys'
  throw new CommandError(exitCode.notFound, `${subject} ${names.join(', ')} not found${hint}`)
}

/** @throws UsageError */
export function bytesOfBase64(text: string): Uint8Array {
  const bytes = Buffer.from(text, 'base64')
  if (bytes.toString('base64') !== text) throw new UsageError(`invalid base64: ${formatText(text)}`)
  return bytes
}
