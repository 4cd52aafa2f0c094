// Runs the servers of another key-value store, each in a zone of its own.
import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { connect } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { hasEnded, killAll } from '../runner/processes.ts'
import type { Testbed } from '../runner/testbed.ts'
import type { Starter } from '../runner/workload.ts'
import { loopbackAddress, zoneCount } from '../runner/zones.ts'
import { keyValuePeers, type Peer, type PeerPorts } from './peers.ts'
import type { Servers } from './servers.ts'

const leaderTriesMax = 100
const leaderRetryMs = 200
/** The peers have no common way to report that a server has caught up. */
const catchUpMs = 2_000

/** @throws UsageError if the store is not installed */
export function peerStarter(name: string): Starter<PeerCluster> {
  const peer = keyValuePeers[name]!
  const file = peer.findServer()
  return async (testbed, zones) => {
    const count = peer.isSingleServer ? 1 : zoneCount
    const free = await zones.newPorts(3 * count)
    const ports = Array.from({ length: count }, () => ({
      client: free.pop()!,
      peer: free.pop()!,
      election: free.pop()!
    }))
    const version = peer.hasVersion ? /\d+\.[\d.]+/.exec(await testbed.run({ file, args: ['--version'] })) : null
    const cluster = new PeerCluster(testbed, peer, ports, version === null ? name : `${name} ${version[0]}`)
    await Promise.all(ports.map((_, index) => cluster.startServer(index)))
    return cluster
  }
}

export class PeerCluster implements Servers {
  readonly peer: Peer
  readonly ports: readonly PeerPorts[]
  /** The name of the store, with its version if that is known. */
  readonly release: string
  readonly #testbed: Testbed
  readonly #directories: readonly string[]
  readonly #children: ChildProcess[] = []

  constructor(testbed: Testbed, peer: Peer, ports: readonly PeerPorts[], release: string) {
    this.peer = peer
    this.ports = ports
    this.release = release
    this.#testbed = testbed
    this.#directories = ports.map(() => testbed.newDirectory())
  }

  get description(): string {
    return `${this.release}, with ${this.peer.remark}`
  }

  /** A load generator sees only what happens within its turn, which must suffice for a slow election. */
  get failoverTurnMs(): number {
    return this.peer.failoverTurnMs ?? 15_000
  }

  get endpoints(): string[] {
    return this.ports.map(({ client }) => loopbackAddress(client.remote))
  }

  get pids(): number[] {
    if (this.#children.some(hasEnded)) throw new Error('one of its servers has ended')
    return this.#children.map(({ pid }) => pid!)
  }

  async startServer(index: number): Promise<void> {
    const args = this.peer.argumentsOf(index, this.ports, this.#directories[index]!)
    const command = { file: this.peer.findServer(), args, env: { ...this.peer.env } }
    this.#children[index] = await this.#testbed.startServer(command, () => listens(this.ports[index]!.client.local))
  }

  async findLeader(): Promise<number> {
    for (let tries = 0; ; tries++) {
      try {
        return ((await this.runLoad({ workload: 'leader' })) as { leader: number }).leader
      } catch (error) {
        if (tries === leaderTriesMax) throw error
        await sleep(leaderRetryMs)
      }
    }
  }

  kill(index: number): Promise<void> {
    return killAll([this.#children[index]!])
  }

  freeze(index: number): void {
    this.#children[index]!.kill('SIGSTOP')
  }

  async recover(index: number): Promise<void> {
    await this.startServer(index)
    await sleep(catchUpMs)
  }

  /** Runs the store's load generator with these options. Returns the last line of JSON that it prints, or null. */
  async runLoad(options: Readonly<Record<string, string | number>>, onOutput?: () => void): Promise<unknown> {
    const { file, args } = this.peer.findLoad!()
    const all = { endpoints: this.endpoints.join(), pids: this.pids.join(), ...options }
    const flags = Object.entries(all).flatMap(([option, value]) => [`-${option}`, value])
    const output = await this.#testbed.run({ file, args: [...args, ...flags.map(String)] }, {}, onOutput)
    return output === '' ? null : JSON.parse(output.split('\n').at(-1)!)
  }
}

/** Rejects if nothing listens on the port. */
async function listens(port: number): Promise<true> {
  const socket = connect(port, '127.0.0.1')
  await once(socket, 'connect')
  socket.destroy()
  return true
}
