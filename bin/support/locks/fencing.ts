// The fencing token that `stretto lock` passes to its command in the environment, and the option
// `--fenced` that uses it.
import type { Command } from 'commander'
import { UsageError } from '../../../lib/base/errors/usage-error.ts'
import type { FencingRef } from '../../../lib/client/options.ts'

const keyVariable = 'STRETTO_LOCK_KEY'
const tokenVariable = 'STRETTO_LOCK_FENCING_TOKEN'

export function addFencedOption(command: Command): void {
  command.option('--fenced', "apply only while the surrounding 'stretto lock' holds its lock")
}

/** The key is base64 because it contains a NUL byte, which environment variables cannot hold. */
export function lockEnvironment({ key, fencingToken }: FencingRef): Readonly<Record<string, string>> {
  return { [keyVariable]: Buffer.from(key).toString('base64'), [tokenVariable]: String(fencingToken) }
}

/** @throws UsageError if the environment has no valid lock key and token */
export function fencingFromEnvironment({ fenced = false }: { readonly fenced?: boolean }): {
  readonly fencing?: FencingRef
} {
  if (!fenced) return {}
  const key = Buffer.from(process.env[keyVariable] ?? '', 'base64')
  const fencingToken = Number(process.env[tokenVariable])
  if (key.length > 0 && Number.isSafeInteger(fencingToken) && fencingToken > 0)
    return { fencing: { key, fencingToken } }
  throw new UsageError(
    `--fenced requires a command run by 'stretto lock': ${keyVariable} or ${tokenVariable} is missing or invalid`
  )
}
