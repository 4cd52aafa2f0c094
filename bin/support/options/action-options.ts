// Options that belong to only some actions of a command. Another action refuses such an option if it asks for a result
// that the action does not give. Otherwise it only warns, because scripts pass the same options to several actions.
import type { Command } from 'commander'
import { UsageError } from '../../../lib/base/errors/usage-error.ts'
import { printWarning } from '../output/print.ts'

/** Only the actions `usedBy` use these flags. Variables are not checked: they are set for all commands. */
export function restrictOptions(
  command: Command,
  flags: readonly string[],
  { usedBy, refusedBy = [] }: { readonly usedBy: readonly string[]; readonly refusedBy?: readonly string[] }
): void {
  const action = (): string => String(command.processedArgs[0])
  const misplaced = (): string[] =>
    command.options
      .filter(option => flags.includes(option.long!) && !usedBy.includes(action()))
      .filter(option => command.getOptionValueSource(option.attributeName()) === 'cli')
      .map(({ long }) => `${long} is for ${usedBy.join(' and ')}, not for ${action()}`)
  command.hook('preAction', () => {
    const [fault] = misplaced()
    if (fault !== undefined && refusedBy.includes(action())) throw new UsageError(fault)
  })
  // The warning comes last, so that a command that fails prints only its error.
  command.hook('postAction', () => {
    for (const fault of misplaced()) printWarning(`stretto ${command.name()}: warning: ${fault}, so it was ignored`)
  })
}
