// A child process of `stretto bench`, which serves a load generator, a proxy, or an instance of an application.
import type { Command } from 'commander'
import { DelayProxy } from '../../../bench/runner/delay-proxy.ts'
import { serveObject } from '../../../bench/runner/remote-object.ts'
import { BaselineServer } from '../../../bench/systems/baselines/baselines.ts'
import { LoadGenerator } from '../../../bench/systems/loads/load-generator.ts'
import { RedisGenerator } from '../../../bench/systems/loads/redis-load.ts'
import { workloads } from '../../../bench/workloads/table.ts'
import { UsageError } from '../../../lib/base/errors/usage-error.ts'
import { connectTo } from './connect.ts'

export function benchProcess(command: Command): void {
  command.argument('[role]', 'what this process runs', '').action(serveRole)
}

const roles: Readonly<Record<string, () => object>> = {
  load: () => new LoadGenerator(connectTo, name => workloads[name]!.operation!),
  'redis-load': () => new RedisGenerator(),
  baseline: () => new BaselineServer(),
  proxy: () => new DelayProxy()
}

async function serveRole(role: string): Promise<void> {
  const create = roles[role] ?? workloads[role]?.createInstance
  if (create === undefined || process.send === undefined)
    throw new UsageError("this command is internal: run 'stretto bench'")
  process.on('SIGINT', () => {}) // the benchmark handles Ctrl-C and stops this process
  const target = create()
  serveObject(target)
  // Node writes the profiles of `--cpu-prof` at an exit, but not if a signal ends the process.
  await new Promise(resolve => {
    for (const event of ['disconnect', 'SIGTERM', 'SIGHUP', 'SIGQUIT']) process.on(event, resolve)
    if (!process.connected) resolve(null)
  })
  if (target instanceof LoadGenerator) await target.close()
}
