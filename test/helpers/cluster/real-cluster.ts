// A cluster of real nodes, whose logs tests can read.
// Those that run the built program in processes can also be killed and paused.
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { rmSync } from 'node:fs'
import { request } from 'node:http'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { Test } from 'tap'
import { freePorts } from '../../../bin/support/cluster/local-cluster.ts'
import { type Client, connect } from '../../../lib/client/client.ts'
import type { NodeStatus } from '../../../lib/node/status.ts'
import { makePeerSecret } from '../../../lib/options/peer-secret.ts'
import { connectOnly } from '../client/single-node-client.ts'
import { awaited, until } from '../time/awaited.ts'
import { builtProgram } from './built-program.ts'
import { InProcessNode } from './in-process-node.ts'
import { type Ended, type Line, RunningNode } from './running-node.ts'

const living = new Set<ChildProcess>()
// A paused process reacts only to this signal, and would outlive the test.
process.on('exit', () => {
  for (const child of living) child.kill('SIGKILL')
})

/** The program to start: the arguments of Node before those of `stretto`. */
type Program = readonly string[]

const thisProgram: Program = [builtProgram]

/** One process that runs `stretto start`, from its start to its end. */
export class NodeProcess extends RunningNode {
  err = ''
  readonly ended: Promise<Ended>
  readonly #child: ChildProcess

  constructor(args: readonly string[], program = thisProgram) {
    super()
    const child = spawn(process.execPath, [...program, 'start', ...args], {
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
      env: { ...process.env, NO_COLOR: '1' }
    })
    this.#child = child
    living.add(child)
    createInterface({ input: child.stdout! }).on('line', text => this.hear(text))
    child.stderr!.setEncoding('utf8').on('data', (text: string) => {
      this.err += text
    })
    this.ended = once(child, 'close').then(([code, signal]: (number | string | null)[]) => {
      living.delete(child)
      this.end()
      return { code, signal } as Ended
    })
  }

  get pid(): number {
    return this.#child.pid!
  }

  protected get lastWords(): string {
    return this.err
  }

  signal(name: NodeJS.Signals): void {
    this.#child.kill(name)
  }

  /** Kills the process and waits until it has ended. */
  kill(): Promise<Ended> {
    this.signal('SIGKILL')
    return this.ended
  }

  stop(): Promise<Ended> {
    this.signal('SIGTERM')
    return awaited('the end of the node after SIGTERM', this.ended)
  }

  override discard(): Promise<Ended> {
    return this.kill()
  }
}

interface NodeSettings {
  readonly args?: readonly string[]
  readonly program?: Program | undefined
}

interface RealClusterSettings {
  readonly size?: number
  /** Data directories of nodes that do not use the directory of the cluster. */
  readonly dataDirs?: Readonly<Record<string, string>>
  /** Arguments of all nodes. */
  readonly args?: readonly string[]
  /** Further arguments of single nodes. */
  readonly ownArgs?: Readonly<Record<string, readonly string[]>>
  /** Programs of nodes that start with another release. */
  readonly programs?: Readonly<Record<string, Program>>
}

/** Calls take longer than usual on a busy machine. */
const patient = { timeout: '30s' } as const

type MakeNode<Node> = (args: readonly string[], program?: Program) => Node

export class RealCluster<Node extends RunningNode = NodeProcess> {
  readonly directory: string
  readonly addresses: ReadonlyMap<string, string>
  readonly secretFile: string
  readonly #dataDirs: Readonly<Record<string, string>>
  readonly #make: MakeNode<Node>
  readonly #nodes = new Map<string, Node>()
  readonly #clients: Client[] = []

  private constructor(
    make: MakeNode<Node>,
    directory: string,
    ports: readonly number[],
    dataDirs: Readonly<Record<string, string>>
  ) {
    this.#make = make
    this.directory = directory
    this.addresses = new Map(ports.map((port, at) => [`n${at + 1}`, `127.0.0.1:${port}`]))
    this.secretFile = join(directory, 'peer-secret')
    this.#dataDirs = dataDirs
    makePeerSecret(this.secretFile)
  }

  /** Starts a process for each node and waits until all serve. They end with the test. */
  static start(t: Test, settings: RealClusterSettings = {}): Promise<RealCluster> {
    return RealCluster.#start(t, settings, (args, program) => new NodeProcess(args, program))
  }

  /** Starts the nodes in the process of the test, which costs a tenth; only those of another program have processes. */
  static startInProcess(t: Test, settings: RealClusterSettings = {}): Promise<RealCluster<RunningNode>> {
    return RealCluster.#start(t, settings, (args, program) =>
      program === undefined ? new InProcessNode(args) : new NodeProcess(args, program)
    )
  }

  static async #start<Node extends RunningNode>(
    t: Test,
    { size = 3, dataDirs = {}, ...first }: RealClusterSettings,
    make: MakeNode<Node>
  ): Promise<RealCluster<Node>> {
    const cluster = new RealCluster(make, t.testdir({}), await freePorts(size), dataDirs)
    t.teardown(() => cluster.#end())
    await cluster.startAll(first)
    return cluster
  }

  get ids(): string[] {
    return [...this.addresses.keys()]
  }

  get endpoints(): string[] {
    return [...this.addresses.values()]
  }

  /** The nodes that have not ended. */
  get running(): string[] {
    return this.ids.filter(id => this.#nodes.get(id)?.hasEnded === false)
  }

  address(id: string): string {
    return this.addresses.get(id)!
  }

  dataDir(id: string): string {
    return this.#dataDirs[id] ?? join(this.directory, id)
  }

  /** This node since its latest start. */
  node(id: string): Node {
    return this.#nodes.get(id)!
  }

  args(id: string): string[] {
    const list = [...this.addresses].map(([name, address]) => `${name}=${address}`).join(',')
    const plain = ['--cluster', list, '--peer-secret-file', this.secretFile, '--ballast', '0']
    return ['--id', id, '--data-dir', this.dataDir(id), ...plain]
  }

  /** Starts a node without waiting for it. If an argument is repeated, the last one applies. */
  start(id: string, { args = [], program }: NodeSettings = {}): Node {
    const node = this.#make([...this.args(id), ...args], program)
    this.#nodes.set(id, node)
    return node
  }

  async startAll({ args = [], ownArgs = {}, programs = {} }: RealClusterSettings = {}): Promise<void> {
    const start = (id: string) => this.start(id, { args: [...args, ...(ownArgs[id] ?? [])], program: programs[id] })
    await Promise.all(this.ids.map(id => start(id).ready()))
  }

  async killAll(this: RealCluster): Promise<void> {
    await Promise.all(this.running.map(id => this.node(id).kill()))
  }

  /** A client of the whole cluster, which closes with the test. */
  client(): Client {
    return this.#kept(connect(this.endpoints, patient))
  }

  /** A client that connects only to this node. */
  clientOf(id: string): Client {
    return this.#kept(connectOnly(this.address(id), patient))
  }

  status(id: string): Promise<NodeStatus> {
    return statusAt(this.address(id))
  }

  /** The running node that leads the highest term at present; its term is 0 if none leads. */
  get leading(): Leader | undefined {
    const leaders = this.running.map(id => ({ id, term: termLed(this.node(id)) }))
    return leaders.toSorted((a, b) => b.term - a.term)[0]
  }

  /** Resolves with the running node that leads the highest term above `aboveTerm`. */
  async leader(aboveTerm = 0): Promise<Leader> {
    for (;;) {
      const { leading } = this
      if (leading !== undefined && leading.term > aboveTerm) return leading
      const nodes = this.running.map(id => this.node(id))
      await Promise.any(nodes.map(node => node.line(isRole, node.lines.length)))
    }
  }

  async followers(): Promise<string[]> {
    const { id: leader } = await this.leader()
    return this.running.filter(id => id !== leader)
  }

  /** Number of elections that the present processes have won. */
  get elections(): number {
    return this.ids.reduce((sum, id) => sum + this.node(id).lines.filter(isWin).length, 0)
  }

  #kept(client: Client): Client {
    this.#clients.push(client)
    return client
  }

  async #end(): Promise<void> {
    for (const client of this.#clients) void client.close()
    await Promise.all(this.running.map(id => this.node(id).discard()))
    // The other directories are in that of the test, which is removed with it.
    for (const directory of Object.values(this.#dataDirs)) rmSync(directory, { recursive: true, force: true })
  }
}

interface Leader {
  readonly id: string
  readonly term: number
}

function isRole({ event }: Line): boolean {
  return event === 'role'
}

function isWin({ event, role }: Line): boolean {
  return event === 'role' && role === 'leader'
}

/** The term that this process leads, by its log; 0 if it does not lead. */
function termLed({ lines }: RunningNode): number {
  const last = lines.findLast(isRole)
  return last !== undefined && isWin(last) ? Number(last['term']) : 0
}

interface HttpAnswer {
  readonly status: number
  readonly headers: Readonly<Record<string, string | string[] | undefined>>
  readonly text: string
}

interface HttpAsk {
  readonly method?: string
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: string
}

/** One plain HTTP request on a connection of its own. */
export function ask(address: string, path: string, { method = 'GET', headers = {}, body }: HttpAsk = {}) {
  return new Promise<HttpAnswer>((resolve, reject) => {
    const asked = request(`http://${address}${path}`, { method, headers, agent: false }, response => {
      let text = ''
      response.setEncoding('utf8').on('data', (part: string) => {
        text += part
      })
      response.on('error', reject)
      response.on('end', () => resolve({ status: response.statusCode!, headers: response.headers, text }))
    })
    asked.on('error', reject)
    asked.end(body)
  })
}

async function statusAt(address: string): Promise<NodeStatus> {
  return JSON.parse((await ask(address, '/status')).text) as NodeStatus
}

/** Requests the status of a node until it is as wanted. */
export function statusOnce(address: string, wanted: (status: NodeStatus) => boolean): Promise<NodeStatus> {
  return until(`a status of ${address} that fits ${wanted.toString()}`, async () => {
    const status = await statusAt(address)
    return wanted(status) && status
  })
}

/** The middle of an uneven number of figures, or the upper one of the two in the middle. */
export function median(figures: readonly number[]): number {
  return figures.toSorted((a, b) => a - b)[figures.length >> 1]!
}
