// What Node's permission model means for a node.
//
// Recent releases of Node.js disable `fsync` in that model, and no flag allows it again. The model does not apply to
// stretto's own threads, so a node can still run in one. It must then keep to what the process has been allowed.
import { fsyncSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { systemErrorCode, UsageError } from '../errors/usage-error.ts'

const deniedCode = 'ERR_ACCESS_DENIED'
/** No process has this many files open, so a call with it has no effect. */
const unusedDescriptor = 2 ** 31 - 1

/** Whether this thread may flush files to the disk. */
export function maySync(): boolean {
  return process.permission === undefined || codeOfFailure(() => fsyncSync(unusedDescriptor)) !== deniedCode
}

/** @throws UsageError if this thread cannot make writes durable */
export function requireSync(remedy = 'start this process without --permission'): void {
  if (maySync()) return
  const text = `Node's permission model disables fsync, without which a node cannot keep its writes: ${remedy}`
  throw new UsageError(text, { code: deniedCode })
}

/** @throws UsageError that names the flags without which no node can run on these directories */
export function requirePermissions(directories: readonly string[]): void {
  const { permission } = process
  if (permission === undefined) return
  const paths = directories.map(path => resolve(path))
  const flags = ['read', 'write'].flatMap(access =>
    paths
      .filter(path => !permission.has(`fs.${access}`, join(path, 'file')))
      .map(path => `--allow-fs-${access}=${path}`)
  )
  // A flag covers the content of a directory only if that exists when the process starts.
  const condition = flags.length === 0 ? '' : '; create each such directory before the process starts'
  if (codeOfFailure(() => process.dlopen({ exports: {} }, '/')) === 'ERR_DLOPEN_DISABLED') flags.push('--allow-addons')
  if (process.allowedNodeEnvironmentFlags.has('--allow-net') && !permission.has('net')) flags.push('--allow-net')
  if (flags.length === 0) return
  throw new UsageError(`under Node's permission model, a node needs ${flags.join(' ')}${condition}`, {
    code: deniedCode
  })
}

function codeOfFailure(attempt: () => void): string | undefined {
  try {
    attempt()
    return undefined
  } catch (error) {
    return systemErrorCode(error)
  }
}
