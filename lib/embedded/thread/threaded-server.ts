// The node of `startStore` in a worker thread, with the methods that the application and its client need of a node.
//
// A thread that fails is replaced by a new one on the same data directory and address, as a supervisor would restart a
// crashed process. The client is not part of the thread: it keeps its calls, and uses the other nodes meanwhile.
//
// A node normally restarts itself after a fault, but that code dies with the thread. So this module restarts it, and
// gives up after the same number of faults as the node would (`countFault`).
import { EventEmitter } from 'node:events'
import type { Env } from '../../base/env.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import { errorText } from '../../base/errors/usage-error.ts'
import { createGuard, type Guard } from '../../base/process/guard.ts'
import { countFault } from '../../cluster/life-cycle/phases.ts'
import type { ClientLink, ClientLinkHandler, ClientNet } from '../../network/net.ts'
import { nodeDialOptions } from '../../network/tls/dial.ts'
import type { NodeLog } from '../../node/run/log.ts'
import type { NodeStatus, Readiness } from '../../node/status.ts'
import { parseAddress } from '../../options/address.ts'
import type { ServerOptions } from '../../options/options.ts'
import type { NodeId } from '../../raft/types.ts'
import { createDialNet, failedLink, type OwnLinks } from '../../server/clients/own-node-net.ts'
import { createFaultLog } from '../../server/http/reply.ts'
import { tlsDialling } from '../../server/node-tls.ts'
import type { ServerEvents } from '../../server/server-events.ts'
import type { NodeNotice, StepResult } from './messages.ts'
import type { NodeThread, NodeThreadParts, ThreadLink } from './node-thread.ts'
import { fromSentError } from './sent-error.ts'

/** A thread as this module controls it. */
export type ControlledThread = Pick<NodeThread, keyof NodeThread>

interface ThreadedServerParts {
  readonly env: Env
  readonly options: ServerOptions
  readonly log: NodeLog
  /** @throws if no thread can start */
  readonly createThread: (parts: Omit<NodeThreadParts, 'code'>) => ControlledThread
}

const restartReason = 'the thread of the node restarts'
const silence: Readiness = { ready: false, reasons: ['the thread of the node does not answer'] }
const readinessMsMax = 500

/** Runs a node in a worker thread, and replaces the thread if it fails. */
export class ThreadedServer implements OwnLinks {
  /** `host:port` at which the node listens. */
  address: string
  otherAddresses: readonly string[]
  endReason: string | null = null
  readonly #createThread: ThreadedServerParts['createThread']
  readonly #log: NodeLog
  readonly #env: Env
  readonly #guard: Guard
  readonly #events = new EventEmitter()
  /** The options of the node, updated with its current certificates and port. */
  #options: ServerOptions
  #dialOptions: ReturnType<typeof nodeDialOptions> | null = null
  /** The thread of the node; null while it is being replaced, and after it has ended. */
  #thread: ControlledThread | null
  #links: ThreadLink[] = []
  #lastStatus: NodeStatus
  #leader: NodeId | null = null
  #faultTimes: readonly number[] = []
  #restarted: Promise<void> = Promise.resolve()
  #stopped: Promise<void> | null = null

  /** Resolves when a thread has loaded the node, which has not started yet. Rejects if no thread can. */
  static async load(parts: ThreadedServerParts): Promise<ThreadedServer> {
    const { options, log, createThread } = parts
    const thread = createThread({ options, log, notify: notice => server.#receive(notice) })
    const server: ThreadedServer = new ThreadedServer(parts, thread, await thread.loaded())
    return server
  }

  private constructor(
    { env, options, log, createThread }: ThreadedServerParts,
    thread: ControlledThread,
    loaded: StepResult
  ) {
    this.#env = env
    this.#createThread = createThread
    this.#options = options
    this.#log = log
    this.#guard = createGuard(createFaultLog(this.#env, log))
    this.#thread = thread
    this.address = loaded.address
    this.otherAddresses = loaded.otherAddresses
    this.#lastStatus = loaded.status
  }

  /** Starts the node. If that fails, this rejects only after its files and sockets are closed again. */
  start(): Promise<void> {
    return this.#startIn(this.#thread!)
  }

  /** Transfers leadership, completes accepted requests, closes the node and ends its thread. */
  stop(): Promise<void> {
    this.#stopped ??= this.#stop()
    return this.#stopped
  }

  status(): NodeStatus {
    const status = this.#thread?.status() ?? null
    if (status !== null) return (this.#lastStatus = status)
    if (this.#thread === null) return this.#lastStatus
    return { ...this.#lastStatus, ...silence }
  }

  askReadiness(): Promise<Readiness> {
    const thread = this.#thread
    if (thread === null) return Promise.resolve(this.#lastStatus)
    return new Promise(resolve => {
      // The timeout is deferred so that a waiting answer is received first. After the application has blocked its event
      // loop, timers fire before messages are delivered.
      const cancel = this.#env.after(readinessMsMax, () => this.#env.defer(() => resolve(silence)))
      thread.askReadiness(readiness => {
        cancel()
        resolve(readiness)
      })
    })
  }

  on<Name extends keyof ServerEvents>(event: Name, listener: ServerEvents[Name]): void {
    this.#events.on(event, listener)
  }

  onEntering(listener: (clusterId: string) => void): void {
    this.#events.on('entering', listener)
  }

  dialOwn(handler: ClientLinkHandler): ClientLink {
    if (this.#thread === null)
      return failedLink(this.#env, handler, { by: 'them', reason: this.#lastStatus.reasons.join('; ') })
    const link = this.#thread.dial(this.#env, this.#guard, handler)
    this.#links = [...this.#links.filter(({ isClosed }) => !isClosed), link]
    return link
  }

  dialNet(): ClientNet {
    const current = () => (this.#dialOptions ??= nodeDialOptions(this.#options.tls!.credentials))
    return createDialNet(this.#env, this.#guard, tlsDialling(this.#options, current), this.#options)
  }

  async #startIn(thread: ControlledThread): Promise<void> {
    const { address, status } = await thread.start()
    this.#thread = thread
    this.address = address
    this.#lastStatus = status
    // If the system has chosen the port, a new thread must listen at the same one.
    this.#options = { ...this.#options, listen: { ...this.#options.listen, port: parseAddress(address).port } }
    void thread.exited.then(error => {
      if (this.#stopped !== null || this.endReason !== null)
        return this.#lose(this.endReason ?? 'the node has been stopped', 'ended')
      this.#lose(restartReason, 'restarting')
      this.#restarted = this.#restart(error)
    })
  }

  async #stop(): Promise<void> {
    await this.#restarted
    const thread = this.#thread
    if (thread !== null) this.#lastStatus = (await thread.stop()).status
  }

  #receive(notice: NodeNotice): void {
    switch (notice.kind) {
      case 'leader':
        return this.#setLeader(notice.id)
      case 'ended':
        return this.#end(fromSentError(notice.error))
      case 'entering':
        return void this.#events.emit('entering', notice.clusterId)
      case 'dial-facts':
        this.otherAddresses = notice.facts.otherAddresses
        this.#options = { ...this.#options, tls: notice.facts.tls }
        this.#dialOptions = null
    }
  }

  #setLeader(id: NodeId | null): void {
    if (id === this.#leader) return
    this.#leader = id
    this.#env.defer(() => this.#events.emit('leader', id))
  }

  #end(error: Error): void {
    this.endReason = `this node has ended: ${errorText(error)}`
    if (this.#thread === null) this.#lose(errorText(error), 'ended')
    this.#env.defer(() => this.#events.emit('ended', error))
  }

  /** Closes the links to a thread that has exited, and makes the status report the reason. */
  #lose(reason: string, phase: string): void {
    this.#thread = null
    for (const link of this.#links.splice(0)) link.end({ by: 'them', reason })
    const known = { role: 'follower', leader: null, ready: false, reasons: [reason], phase } as const
    this.#lastStatus = { ...this.#lastStatus, ...known }
  }

  /** Starts the node in a new thread, or ends it if its threads have failed too often. */
  async #restart(cause: Error): Promise<void> {
    const text = `the thread of the node has failed: ${errorText(cause)}`
    const error = new StrettoError('STOPPED', text, { cause, fate: 'unknown' })
    const { faultTimes, isTooMany } = countFault(this.#faultTimes, this.#env.now())
    this.#faultTimes = faultTimes
    this.#log.error({ event: 'fault', err: error }, error.message)
    this.#setLeader(null)
    if (isTooMany) return this.#end(error)
    try {
      const notify = (notice: NodeNotice): void => this.#receive(notice)
      const thread = this.#createThread({ options: this.#options, log: this.#log, notify })
      await thread.loaded()
      await this.#startIn(thread)
    } catch (failure) {
      this.#log.error({ event: 'fault', err: failure }, `the node cannot restart: ${errorText(failure)}`)
      this.#end(failure as Error)
    }
  }
}
