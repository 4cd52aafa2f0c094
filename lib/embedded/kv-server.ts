// Creates the node of `startStore`. It is apart from `local-server.ts`, so that a store loads no code of other
// machines.
import type { NodeLog } from '../node/run/log.ts'
import type { ServerOptions } from '../options/options.ts'
import { createKvMachine } from '../server/kv-server-machine.ts'
import { NodeServer } from '../server/server.ts'

export function createKvServer(options: ServerOptions, log: NodeLog): NodeServer {
  return new NodeServer(options, log, directory => createKvMachine(directory, options, log))
}
