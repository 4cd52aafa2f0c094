// Collects the options that an import suggests, and prints them on a line of their own, ready to be copied.
import type { SuggestedOption } from '../../../lib/import/cells/cell-error.ts'
import { printWarning } from '../output/print.ts'
import { CommandError, errorLine, exitCodeOf } from '../process/exit-code.ts'
import { optionWords } from './row-options.ts'

/** The options follow all other messages, and are no part of an error, which would shorten a long list. */
export async function withSuggestedOptions(
  work: (suggest: (option: SuggestedOption) => void) => Promise<void>
): Promise<void> {
  const options = new Map<string, SuggestedOption>()
  try {
    // Only --null can be repeated.
    await work(option => options.set(option[0] === '--null' ? option.join() : option[0], option))
  } catch (error) {
    if (options.size === 0) throw error
    printWarning(`stretto import: ${errorLine(error)}`)
    throw new CommandError(exitCodeOf(error), '')
  } finally {
    if (options.size > 0) {
      printWarning(options.size === 1 ? 'Check this option, and add it:' : 'Check these options, and add them:')
      printWarning(`  ${Array.from(options.values(), optionWords).join(' ')}`)
    }
  }
}
