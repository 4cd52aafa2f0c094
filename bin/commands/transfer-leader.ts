// `stretto transfer-leader [ID]`: transfers leadership to another voter.
import type { Command } from 'commander'
import { hasCode } from '../../lib/base/errors/errors.ts'
import { errorText } from '../../lib/base/errors/usage-error.ts'
import { addClientOptions, type ClientOptions, useCluster } from '../support/options/client-options.ts'
import { printResult } from '../support/output/print.ts'
import { CommandError, exitCode } from '../support/process/exit-code.ts'

export function transferLeader(command: Command): void {
  command.argument('[id]', 'voter that becomes leader (default: the best candidate)')
  addClientOptions(command)
  command.action(runTransferLeader)
}

async function runTransferLeader(id: string | undefined, options: ClientOptions): Promise<void> {
  await useCluster(options, async cluster => {
    const leader = await cluster.transferLeader(id ?? null).catch((error: unknown) => {
      // The fate is unknown if the voter may still campaign. That is an ordinary election, and no write in doubt.
      throw hasCode(error, 'CONDITION_FAILED') ? new CommandError(exitCode.conditionFailed, errorText(error)) : error
    })
    printResult(options, { leader }, leader, `${leader} is the leader`)
  })
}
