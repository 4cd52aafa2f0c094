// One process of the testbed of `stretto bench`: an instance of an application, or the proxy between zones.
import { once } from 'node:events'
import { Argument, type Command } from 'commander'
import { Instance as ContentionInstance } from '../../../bench/contention/instance.ts'
import { Instance as QuietInstance } from '../../../bench/quiet/instance.ts'
import { DelayProxy } from '../../../bench/testbed/delay-proxy.ts'
import { serveObject } from '../../../bench/testbed/remote-object.ts'
import type { ProcessRole } from '../../../bench/testbed/testbed.ts'
import { UsageError } from '../../../lib/base/usage-error.ts'

const roles: Record<ProcessRole, () => void> = {
  proxy: () => serveObject(new DelayProxy()),
  quiet: () => serveObject(new QuietInstance()),
  contention: () => serveObject(new ContentionInstance())
}

export function benchTestbedProcess(command: Command): void {
  command.addArgument(new Argument('[role]', 'what this process runs').choices(Object.keys(roles))).action(serveRole)
}

async function serveRole(role: ProcessRole | undefined): Promise<void> {
  if (role === undefined || process.send === undefined)
    throw new UsageError("this command is internal: run 'stretto bench'")
  process.on('SIGINT', () => {}) // the benchmark handles Ctrl-C and stops this process
  // Node writes the profiles of `--cpu-prof` at an exit, but not if a signal ends the process.
  process.on('SIGTERM', () => process.exit(0))
  roles[role]()
  if (process.connected) await once(process, 'disconnect')
  process.exit(0)
}
