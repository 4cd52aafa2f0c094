// A simulated node as the embedded layer controls it: in the thread of its application, or in a thread of its own.

import type { Env } from '../../../../lib/base/env.ts'
import { unguarded } from '../../../../lib/base/process/guard.ts'
import { leaderId } from '../../../../lib/cluster/build-status.ts'
import type { ControlledServer, LinkedServer } from '../../../../lib/embedded/controlled-server.ts'
import type { NodeNotice, StepResult } from '../../../../lib/embedded/thread/messages.ts'
import type { ThreadLink } from '../../../../lib/embedded/thread/node-thread.ts'
import { toSentError } from '../../../../lib/embedded/thread/sent-error.ts'
import type { ControlledThread } from '../../../../lib/embedded/thread/threaded-server.ts'
import type { ClientLinkHandler, ClientNet, Link } from '../../../../lib/network/net.ts'
import type { NodeStatus, Readiness } from '../../../../lib/node/status.ts'
import type { ClientConnection } from '../../../../lib/server/clients/client-connection.ts'
import { linksInMemory, type OwnLinks, type OwnNode } from '../../../../lib/server/clients/own-node-net.ts'
import type { SimNode } from '../../../../lib/sim/node/sim-node.ts'

/** One life of the node, from its start to its stop. `env` and `net` are those of the application. */
export class SimServer implements ControlledServer, OwnNode {
  readonly guard = unguarded
  readonly links: OwnLinks
  endReason: string | null = null
  readonly #node: SimNode
  readonly #env: Env
  readonly #net: ClientNet
  readonly #listeners: (readonly [event: string, listener: (fact: never) => void])[] = []
  #service: SimNode['clientService'] = null
  #leader: string | null = null
  #stopped: Promise<void> | null = null

  constructor(node: SimNode, env: Env, net: ClientNet) {
    this.#node = node
    this.#env = env
    this.#net = net
    this.links = linksInMemory(this, 'own', env)
  }

  get linked(): LinkedServer {
    return { server: this, links: this.links }
  }

  /** The node of the machine runs, and belongs to this server. */
  get isRunning(): boolean {
    return this.#service !== null && this.#service === this.#node.clientService
  }

  get address(): string {
    return this.#node.parts.address
  }

  get otherAddresses(): readonly string[] {
    const { supervisor, parts } = this.#node
    return supervisor?.addresses.all ?? [...parts.options!.cluster!.values()].filter(each => each !== this.address)
  }

  async start(): Promise<void> {
    const node = this.#node
    if (node.processRun !== null) throw Object.assign(new Error(`${this.address} is in use`), { code: 'EADDRINUSE' })
    node.listener = {
      entering: clusterId => this.#emit('entering', clusterId),
      changed: () => {
        const leader = node.runtime && leaderId(node.runtime)
        if (leader !== this.#leader) this.#emit('leader', (this.#leader = leader))
      },
      ended: error => {
        this.endReason = error.message
        this.#emit('ended', error)
      }
    }
    node.start()
    this.#service = node.clientService
    // Only one container that checks its location can take long to start.
    const { requirePreparedBackup, dnsCluster, cluster } = node.parts.options!
    if (requirePreparedBackup === true && dnsCluster === null && cluster!.size === 1) await node.started
  }

  stop(): Promise<void> {
    // The application may die during the stop, and then takes no further step.
    return (this.#stopped ??= (this.isRunning ? this.#node.stop() : Promise.resolve(null)).then(
      loss => new Promise((resolve, reject) => this.#env.defer(() => (loss === null ? resolve() : reject(loss))))
    ))
  }

  /** Only the fields that the embedded layer reads. */
  status(): NodeStatus {
    const { supervisor, runtime } = this.#node
    const readiness = this.isRunning ? supervisor!.readiness() : { ready: false, reasons: ['the node does not run'] }
    const { role = 'follower', membership } = runtime?.node.raft.status ?? {}
    const members = membership?.members ?? []
    const clusterId = runtime?.metadataStore.metadata.clusterId ?? ''
    const machineVersion = this.#node.replicated?.version ?? 0
    const cluster = { clusterId, role, members, machineVersion, leader: this.#leader, silentVoters: [] }
    return { ...readiness, ...cluster, phase: supervisor?.phase.name } as unknown as NodeStatus
  }

  on(event: string, listener: (fact: never) => void): void {
    this.#listeners.push([event, listener])
  }

  onEntering(listener: (clusterId: string) => void): void {
    this.on('entering', listener)
  }

  accept(link: Link): ClientConnection {
    // A service whose process has died would accept the link, and never answer.
    if (!this.isRunning) this.#env.defer(() => link.close())
    return this.#service!.accept(link)
  }

  dialNet(): ClientNet {
    return this.#net
  }

  #emit(event: string, fact: unknown): void {
    this.#env.defer(() => {
      for (const [name, listener] of this.#listeners) if (name === event) listener(fact as never)
    })
  }
}

/** The thread of a node, which can fail while its application goes on. */
export class SimThread implements ControlledThread {
  readonly #server: SimServer
  #exit: (error: Error) => void = () => {}
  readonly exited = new Promise<Error>(resolve => (this.#exit = resolve))

  constructor(server: SimServer, notify: (notice: NodeNotice) => void) {
    this.#server = server
    server.on('leader', (id: string | null) => notify({ kind: 'leader', id }))
    server.on('ended', (error: Error) => notify({ kind: 'ended', error: toSentError(error) }))
    server.onEntering(clusterId => notify({ kind: 'entering', clusterId }))
  }

  /** Call it when the node has died with this thread. */
  fail(): void {
    this.#exit(new Error('it has run out of memory'))
  }

  async loaded(): Promise<StepResult> {
    return this.#result('load')
  }

  async start(): Promise<StepResult> {
    await this.#server.start()
    return this.#result('start')
  }

  async stop(): Promise<StepResult> {
    await Promise.race([this.#server.stop(), this.exited.then(error => Promise.reject(error))])
    return this.#result('stop')
  }

  dial(_env: Env, _guard: unknown, handler: ClientLinkHandler): ThreadLink {
    const { links } = this.#server
    const own: { -readonly [Name in keyof ThreadLink]: ThreadLink[Name] } = {
      isClosed: false,
      send: bytes => link.send(bytes),
      close: () => link.close(),
      end: closed => {
        if (own.isClosed) return
        own.isClosed = true
        link.close()
        handler.closed(closed)
      }
    }
    const link = links.dialOwn({
      open: () => handler.open(own),
      message: bytes => handler.message(bytes),
      closed: own.end
    })
    return own
  }

  status(): NodeStatus {
    return this.#server.status()
  }

  askReadiness(listener: (readiness: Readiness) => void): void {
    listener(this.#server.status())
  }

  #result(step: StepResult['step']): StepResult {
    const { address, otherAddresses } = this.#server
    return { kind: 'result', step, error: null, address, otherAddresses, status: this.#server.status() }
  }
}
