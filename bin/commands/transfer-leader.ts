// `stretto transfer-leader [ID]`: transfers leadership to another voter.
import type { Command } from 'commander'
import { addClientOptions, type ClientOptions, useCluster } from '../support/options/client-options.ts'
import { printResult } from '../support/output/print.ts'

export function transferLeader(command: Command): void {
  command.argument('[id]', 'voter that becomes leader (default: the best candidate)')
  addClientOptions(command)
  command.action(runTransferLeader)
}

async function runTransferLeader(id: string | undefined, options: ClientOptions): Promise<void> {
  await useCluster(options, async cluster => {
    const leader = await cluster.transferLeader(id ?? null)
    printResult(options, { leader }, leader, `${leader} is the leader`)
  })
}
