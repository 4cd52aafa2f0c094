// One process of the workload `quiet` of `stretto bench`: an instance of the application, or the proxy between zones.
import { once } from 'node:events'
import { Argument, type Command } from 'commander'
import { DelayProxy } from '../bench/quiet/delay-proxy.ts'
import { Instance } from '../bench/quiet/instance.ts'
import { serveObject } from '../bench/quiet/remote-object.ts'
import { UsageError } from '../lib/base/usage-error.ts'

export function benchQuietProcess(command: Command): void {
  command.addArgument(new Argument('[role]', 'what this process runs').choices(['instance', 'proxy'])).action(serveRole)
}

async function serveRole(role: string | undefined): Promise<void> {
  if (process.send === undefined) throw new UsageError("this command is internal: run 'stretto bench'")
  process.on('SIGINT', () => {}) // the benchmark handles Ctrl-C and stops this process
  // Node writes the profiles of `--cpu-prof` at an exit, but not if a signal ends the process.
  process.on('SIGTERM', () => process.exit(0))
  if (role === 'proxy') serveObject(new DelayProxy())
  else serveObject(new Instance())
  if (process.connected) await once(process, 'disconnect')
  process.exit(0)
}
