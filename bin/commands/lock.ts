// `stretto lock NAME [-- COMMAND...]`: holds a lock while a command runs, or until interrupted.
import type { Command } from 'commander'
import { parseDuration } from '../../lib/base/text/duration-text.ts'
import type { Lock } from '../../lib/client/client.ts'
import { ttlMsMax } from '../../lib/protocol/kv/commands.ts'
import { reportOutages } from '../support/cluster/until-ready.ts'
import { CommandGroup, stopGraceMs } from '../support/locks/command-group.ts'
import { lockEnvironment } from '../support/locks/fencing.ts'
import {
  acquireOptionsOf,
  addHoldingOptions,
  type HoldingOptions,
  holdUntilInterrupted
} from '../support/locks/hold-lock.ts'
import { addClientOptions, useClient } from '../support/options/client-options.ts'
import { formatText, printResult } from '../support/output/print.ts'
import { CommandError } from '../support/process/exit-code.ts'
import { aborted, interruption } from '../support/process/process-end.ts'

/**
 * A lock counts as lost a tenth of its ttl before it can expire. The command is killed half of that time later, or
 * after `stopGraceMs` if that is less.
 */
const graceShare = 0.05

export function lock(command: Command): void {
  command
    .argument('<name>', 'name of the lock')
    .argument('[command...]', 'command to run while the lock is held, after --')
  addHoldingOptions(command)
  addClientOptions(command)
  command.addHelpText(
    'after',
    `
The exit code is that of the command. All processes that the command has started end with the lock: after the command, on
a signal, and when the lock is lost. Its environment has the fencing token in STRETTO_LOCK_FENCING_TOKEN; with --fenced,
'stretto put' and 'stretto del' fail in it once the lock is lost.
Without a command, the lock is held until Ctrl-C.`
  )
  command.action(runLock)
}

async function runLock(name: string, words: readonly string[], options: HoldingOptions): Promise<void> {
  const interrupted = interruption()
  await useClient(options, async db => {
    reportOutages(db)
    const held = await db.lock(name, acquireOptionsOf(options, interrupted))
    try {
      const lostGraceMs = Math.min(parseDuration(options.ttl, ttlMsMax) * graceShare, stopGraceMs)
      if (words.length > 0) await runUnder(held, words, lostGraceMs, interrupted)
      else {
        show(name, held, options)
        await holdUntilInterrupted(held, interrupted)
      }
    } finally {
      await held[Symbol.asyncDispose]()
    }
  })
}

function show(name: string, { fencingToken }: Lock, options: HoldingOptions): void {
  const text = `holding lock '${formatText(name)}', fencing token ${fencingToken}`
  printResult(options, { name, fencingToken }, fencingToken, text)
}

/** Runs the command. When this returns, none of its processes is left. */
async function runUnder(
  held: Lock,
  words: readonly string[],
  lostGraceMs: number,
  interrupted: AbortSignal
): Promise<void> {
  const command = new CommandGroup(words, { ...process.env, ...lockEnvironment(held) })
  const lost = aborted(held.signal)
  const code = await Promise.race([command.exited, lost, aborted(interrupted)])
  // The lock is still held during an interruption, so that the command has time to stop in order.
  if (code === null && !held.signal.aborted) await Promise.race([command.end(stopGraceMs), lost])
  await command.end(lostGraceMs)
  held.check()
  const ended = await command.exited
  if (ended !== 0) throw new CommandError(ended, '')
}
