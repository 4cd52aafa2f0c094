// Shared by `lock` and `elect`: their options, and holding ownership until it is lost or the process is interrupted.
import type { Command } from 'commander'
import { UsageError } from '../../../lib/base/errors/usage-error.ts'
import { parseDuration } from '../../../lib/base/text/duration-text.ts'
import type { AcquireOptions, Held } from '../../../lib/client/client.ts'
import { ttlMsMax } from '../../../lib/protocol/kv/commands.ts'
import { type ClientOptions } from '../options/client-options.ts'
import { aborted } from '../process/process-end.ts'

export interface HoldingOptions extends ClientOptions {
  readonly ttl: string
  /** True: no limit; false: do not wait. */
  readonly wait?: string | boolean
}

const ttlDefault = '10s'

export function addHoldingOptions(command: Command): void {
  command
    .option('--ttl <duration>', 'how long the lock or leadership outlasts this process, at least 1s', ttlDefault)
    .option('--wait <duration>', 'how long to wait while another process holds the lock or leads (default: no limit)')
    .option('--no-wait', 'exit with code 4 if another process holds the lock or leads')
  // Commander treats the two as one option and takes the last one.
  let given = 0
  for (const name of ['wait', 'no-wait']) {
    command.on(`option:${name}`, () => {
      if (++given > 1) throw new UsageError('use either --wait or --no-wait, and only once')
    })
  }
}

/** @throws UsageError */
export function acquireOptionsOf({ ttl, wait = true }: HoldingOptions, signal: AbortSignal): AcquireOptions {
  const terms = { ttl: parseDuration(ttl, ttlMsMax), signal }
  if (wait === false) return { ...terms, wait: 0 }
  return typeof wait === 'string' ? { ...terms, wait: parseDuration(wait, ttlMsMax) } : terms
}

/** Waits until ownership is lost or the process is interrupted, and throws the reason. */
export async function holdUntilInterrupted(held: Held, interrupted: AbortSignal): Promise<never> {
  await Promise.race([held.signal, interrupted].map(aborted))
  held.check()
  throw interrupted.reason
}
