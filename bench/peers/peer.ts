// Runs three nodes of another replicated store on loopback during its measurement.

import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { killAll, pidsOf } from '../processes.ts'
import { type PeerCommand, type PeerName, type Ports, peerKinds } from './kinds.ts'

const usualNodesCount = 3

export class Peer {
  readonly name: PeerName
  readonly #directory: string
  readonly #ports: readonly Ports[]
  readonly #load: PeerCommand
  readonly #children: ChildProcess[] = []

  private constructor(name: PeerName, ports: readonly Ports[]) {
    this.name = name
    this.#ports = ports
    this.#load = peerKinds[name].load()
    this.#directory = mkdtempSync(join(tmpdir(), `stretto-${name}-`))
  }

  /** @throws UsageError if the store is not installed or its load generator is not built */
  static async start(name: PeerName): Promise<Peer> {
    const { nodesCount = usualNodesCount } = peerKinds[name]
    const numbers = await freePorts(3 * nodesCount)
    const ports = Array.from({ length: nodesCount }, (_, at) => {
      return { client: numbers[3 * at]!, peer: numbers[3 * at + 1]!, election: numbers[3 * at + 2]! }
    })
    const peer = new Peer(name, ports)
    try {
      for (let index = 0; index < nodesCount; index++) mkdirSync(peer.#directoryOf(index))
      await Promise.all(ports.map((_, index) => peer.startNode(index)))
      await peer.leader()
      return peer
    } catch (error) {
      await peer.stop()
      throw error
    }
  }

  get remark(): string {
    const { remark, version } = peerKinds[this.name]
    if (version === undefined) return remark
    const { file, args } = version()
    const [firstLine = ''] = execFileSync(file, args, { encoding: 'utf8' }).split('\n')
    return `${firstLine}. ${remark}`
  }

  get pids(): number[] {
    return pidsOf(this.#children)
  }

  /** `host:port` of each node for clients. */
  get endpoints(): string[] {
    return this.#ports.map(({ client }) => `127.0.0.1:${client}`)
  }

  /** Starts node `index` with its existing data, and waits until it listens. */
  async startNode(index: number): Promise<void> {
    const { file, args, env } = peerKinds[this.name].node(index, this.#ports, this.#directoryOf(index))
    // Not `detached`: Linux gives each session the same share of the processors, and our nodes and the
    // load have one session.
    const child = spawn(file, args, { stdio: 'ignore', env: { ...env, ...process.env } })
    this.#children[index] = child
    await listening(this.#ports[index]!.client, child)
  }

  /** Kills node `index` and waits until it has ended. */
  async kill(index: number): Promise<void> {
    await killAll([this.#children[index]!])
  }

  /** Waits for a leader and returns its place. */
  async leader(): Promise<number> {
    for (let tries = 0; ; tries++) {
      try {
        return ((await this.load({ workload: 'leader' })) as { leader: number }).leader
      } catch (error) {
        if (tries === leaderTriesMax) throw error
        await sleep(leaderRetryMs)
      }
    }
  }

  /**
   * Runs the load generator with these options and returns the last JSON line that it prints, or null. Calls `begun`
   * when the measured time begins, if the workload reports it.
   */
  async load(options: Readonly<Record<string, string | number>>, begun: () => void = () => {}): Promise<unknown> {
    const own = { endpoints: this.endpoints.join(','), pids: this.pids.join(',') }
    const all: Readonly<Record<string, string | number>> = { ...own, ...options }
    const args = Object.entries(all).flatMap(([option, value]) => [`-${option}`, String(value)])
    const child = spawn(this.#load.file, [...this.#load.args, ...args], { stdio: ['ignore', 'pipe', 'pipe'] })
    const ended = once(child, 'close')
    const said = child.stderr.setEncoding('utf8').toArray()
    let last: unknown = null
    for await (const line of createInterface({ input: child.stdout })) {
      last = JSON.parse(line)
      if (typeof last === 'object' && last !== null && 'begun' in last) begun()
    }
    const [code] = await ended
    if (code !== 0) {
      const why = (await said).join('').trim().split('\n').at(-1)
      throw new Error(`the load generator of ${this.name} has ended with exit code ${code}: ${why}`)
    }
    return last
  }

  async stop(): Promise<void> {
    await killAll(this.#children)
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 5 })
  }

  #directoryOf(index: number): string {
    return join(this.#directory, `n${index}`)
  }
}

const leaderTriesMax = 100
const leaderRetryMs = 200

/** Waits until a process listens on the port. */
async function listening(port: number, child: ChildProcess): Promise<void> {
  for (let tries = 0; tries < 600; tries++) {
    if (child.exitCode !== null || child.signalCode !== null) throw new Error('a node of the peer has ended')
    const open = await new Promise<boolean>(resolve => {
      const socket = connect(port, '127.0.0.1', () => resolve(true)).on('error', () => resolve(false))
      socket.on('connect', () => socket.destroy())
    })
    if (open) return
    await sleep(100)
  }
  throw new Error(`nothing listens on port ${port}`)
}
