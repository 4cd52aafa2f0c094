// One process of the no-consensus baseline of `stretto bench`: receives its role, replies with its port
// and serves until exit.
import { once } from 'node:events'
import type { Command } from 'commander'
import { serveBare } from '../../../bench/no-consensus/bare.ts'
import { serveFollower } from '../../../bench/no-consensus/follower.ts'
import { serveLeader } from '../../../bench/no-consensus/leader.ts'
import type { NoConsensusRole } from '../../../bench/no-consensus.ts'
import { UsageError } from '../../../lib/base/usage-error.ts'

export function benchNoConsensus(command: Command): void {
  command.action(serveRole)
}

async function serveRole(): Promise<void> {
  if (process.send === undefined) throw new UsageError("this command is internal: run 'stretto bench'")
  process.on('SIGINT', () => {}) // the benchmark handles Ctrl-C and disconnects this process
  const [order] = (await once(process, 'message')) as [NoConsensusRole]
  process.send(await serve(order))
  await once(process, 'disconnect')
  process.exit(0)
}

/** Returns the port. */
async function serve(order: NoConsensusRole): Promise<number> {
  switch (order.role) {
    case 'follower':
      return await serveFollower(order.log, order.state)
    case 'leader':
      return await serveLeader(order.log, order.state, order.followers)
    case 'bare':
      return await serveBare(order.file, order.others)
  }
}
