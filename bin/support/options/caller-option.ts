// `--caller NAME=VALUE`: names the caller of a defined machine's command or correction.
import type { Command } from 'commander'
import { errorText, UsageError } from '../../../lib/base/errors/usage-error.ts'
import { callerOfPairs } from '../../../lib/machine/caller.ts'
import type { CommandCaller } from '../../../lib/machine/definition.ts'

export interface CallerOption {
  readonly caller?: readonly string[]
}

export function addCallerOption(command: Command, help: string): void {
  command.option('--caller <name=value>', help, (text: string, earlier: string[] | undefined) => [
    ...(earlier ?? []),
    text
  ])
}

/** @throws UsageError */
export function callerOf({ caller }: CallerOption): CommandCaller | undefined {
  if (caller === undefined) return undefined
  if (caller.some(text => !text.includes('='))) throw new UsageError('write --caller as NAME=VALUE, such as user=u81')
  try {
    return callerOfPairs(caller.map(text => [text.slice(0, text.indexOf('=')), text.slice(text.indexOf('=') + 1)]))
  } catch (error) {
    throw new UsageError(errorText(error))
  }
}
