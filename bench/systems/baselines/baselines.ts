// Two systems that show what stretto itself costs. Each has three processes, and neither survives a failure.
//
// `ceiling` has the packages, the formats and the state machine of stretto, but no consensus. It is a simpler program,
// and no upper bound. `floor` only exchanges bare messages and writes them to its disks, for one call at a time.
import { once } from 'node:events'
import { join } from 'node:path'
import { WebSocket } from 'ws'
import { nodeEnvironment } from '../../../bin/support/cluster/local-cluster.ts'
import { measureCallers } from '../../runner/callers.ts'
import type { RemoteObject } from '../../runner/remote-object.ts'
import type { Testbed } from '../../runner/testbed.ts'
import type { Sample } from '../../runner/workload.ts'
import { loopbackAddress, zoneCount } from '../../runner/zones.ts'
import type { Load, LoadJob } from '../loads/load.ts'
import { startStrettoLoad } from '../loads/stretto-load.ts'
import { bareKind, serveBare } from './bare.ts'
import { serveFollower } from './follower.ts'
import { serveLeader } from './leader.ts'

export const baselineDescriptions = {
  ceiling: "a baseline with stretto's formats and state machine, but without consensus",
  floor: 'a baseline that only exchanges bare messages and syncs them to disk'
}

export type BaselineName = keyof typeof baselineDescriptions

export function isBaseline(system: string): system is BaselineName {
  return system in baselineDescriptions
}

/** The benchmark calls this through a `RemoteObject`. */
export class BaselineServer {
  /** The server is the leader if it has followers. Returns its port. */
  serve(name: BaselineName, directory: string, followers: readonly string[]): Promise<number> {
    const [log, state] = [join(directory, 'log'), join(directory, 'state')]
    if (name === 'floor') return serveBare(log, followers)
    return followers.length === 0 ? serveFollower(log, state) : serveLeader(log, state, followers)
  }
}

export async function startBaseline(testbed: Testbed, name: BaselineName): Promise<Load> {
  const environment = { ...nodeEnvironment, ...process.env }
  const servers = Array.from({ length: zoneCount }, () => testbed.serve<BaselineServer>('baseline', environment))
  const serve = async (server: RemoteObject<BaselineServer>, followers: readonly string[]): Promise<string> =>
    loopbackAddress(await server.call('serve', name, testbed.newDirectory(), followers))
  const leader = await serve(servers[0]!, await Promise.all(servers.slice(1).map(server => serve(server, []))))
  const pids = servers.map(({ pid }) => pid)
  if (name === 'floor') return { fill: async () => {}, run: job => callBare(leader, { ...job, pids }) }
  const load = await startStrettoLoad(testbed, { endpoints: [leader], prefix: '' })
  return { ...load, run: job => load.run({ ...job, pids }) }
}

async function callBare(address: string, job: LoadJob): Promise<Sample> {
  const open = async (): Promise<WebSocket> => {
    const socket = new WebSocket(`ws://${address}`, { perMessageDeflate: false })
    await once(socket, 'open')
    return socket
  }
  const [caller, watcher] = [await open(), await open()]
  const receivers = job.watchers === undefined ? [caller] : [caller, watcher]
  if (job.watchers !== undefined) {
    watcher.send(Uint8Array.of(bareKind.watch))
    watcher.ping()
    await once(watcher, 'pong')
  }
  let number = 0
  const call = (): Promise<unknown> => {
    const message = Buffer.alloc(8 + job.valueBytes)
    message[0] = job.operation === 'get' ? bareKind.get : bareKind.put
    message.writeUInt32BE(number++, 4)
    caller.send(message)
    return Promise.all(receivers.map(socket => once(socket, 'message')))
  }
  const sample = await measureCallers([caller], call, { ...job, pace: { inFlight: 1 } })
  for (const socket of [caller, watcher]) socket.close()
  return sample
}
