// One worker thread with a node, as the thread of the application controls it. `node-worker.ts` is its counterpart.
import { existsSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { getHeapStatistics } from 'node:v8'
import { MessageChannel, type MessagePort, type ResourceLimits, receiveMessageOnPort } from 'node:worker_threads'
import type { Env } from '../../base/env.ts'
import type { Guard } from '../../base/process/guard.ts'
import { OwnThread } from '../../base/process/own-thread.ts'
import { threadResolver } from '../../network/dns/dial-lookup.ts'
import type { ClientLink, ClientLinkHandler } from '../../network/net.ts'
import { packageVersion } from '../../node/package-version.ts'
import type { NodeLog } from '../../node/run/log.ts'
import type { NodeStatus, Readiness } from '../../node/status.ts'
import type { ServerOptions } from '../../options/options.ts'
import { haltAtExit } from './halt.ts'
import {
  createSharedCounter,
  type NodeNotice,
  type NodeWorkerData,
  type StepResult,
  type ToApplication,
  type ToNode
} from './messages.ts'
import { answerFetch, hasOwnDispatcher } from './port-fetch.ts'
import { PortClientLink } from './port-link.ts'
import { logLevelsOf, receiveLogLine } from './port-log.ts'
import { proxyVariables, readProcessSettings } from './process-settings.ts'
import { fromSentError } from './sent-error.ts'

/**
 * The path of the built `node-worker.ts`. The build supplies it from `base/process/installed-package.ts`, so it is
 * undefined when running from the sources.
 */
declare const ownNodeWorker: string | null | undefined

/** How long `status` may block the application. A thread that runs answers within a millisecond. */
const statusMsMax = 1_000

/**
 * The limits of the thread's heap. They decide how much garbage V8 allows, and change nothing in other threads.
 * - With a young generation of 48 MiB, the thread keeps about 25 MiB more after its first burst of requests. That is
 *   the default of Node 20, and Node 24 allows four times as much.
 * - From a limit of 2 GiB on, the old generation may grow to four times its live size. Below that, it may only double.
 */
function heapLimits(): ResourceLimits {
  const processLimitMiB = Math.floor(getHeapStatistics().heap_size_limit / 1_048_576)
  return { maxYoungGenerationSizeMb: 12, maxOldGenerationSizeMb: Math.min(processLimitMiB, 2_000) }
}

/** The application's end of a link to the node. */
export type ThreadLink = ClientLink & Pick<PortClientLink, 'isClosed' | 'end'>

export interface NodeThreadParts {
  /** The script that the thread runs, from `nodeWorkerCode`. */
  readonly code: string
  readonly options: ServerOptions
  readonly log: NodeLog
  readonly notify: (notice: NodeNotice) => void
}

/** The application's handle to one worker thread. */
export class NodeThread {
  /** Resolves when the thread has ended and its files and sockets are closed, with the reason. */
  readonly exited: Promise<Error>
  readonly #thread: OwnThread<ToNode, ToApplication>
  readonly #statusPort: MessagePort
  readonly #statusAnswers = createSharedCounter()
  #statusQuestions = 0
  readonly #halted = createSharedCounter()
  readonly #readinessListeners: ((readiness: Readiness) => void)[] = []
  readonly #awaited = new Map<StepResult['step'], (result: StepResult) => void>()

  /** @throws if this runtime cannot start a thread, or is not permitted to */
  constructor({ code, options, log, notify }: NodeThreadParts) {
    const { port1, port2: statusPort } = new MessageChannel()
    const unreadLines = createSharedCounter()
    const hasBucket = options.backupTo?.startsWith('s3:') === true
    const data: NodeWorkerData = {
      version: packageVersion,
      options,
      logLevels: logLevelsOf(log),
      unreadLines,
      statusPort,
      statusAnswers: this.#statusAnswers,
      halted: this.#halted,
      runningLookups: threadResolver().running.slots,
      settings: readProcessSettings(hasBucket),
      borrowsFetch: hasBucket && hasOwnDispatcher()
    }
    this.#statusPort = port1
    const receive = (message: ToApplication): void => {
      if (message.kind === 'log') receiveLogLine(log, unreadLines, message)
      else if (message.kind === 'result') this.#awaited.get(message.step)?.(message)
      else if (message.kind === 'readiness') this.#readinessListeners.shift()!(message.readiness)
      else if (message.kind === 'fetch') void answerFetch(message)
      else notify(message)
    }
    // Node.js would warn of the experimental features that the thread uses, which the application cannot avoid.
    const variables = { ...proxyVariables(), NODE_NO_WARNINGS: '1' }
    const resourceLimits = heapLimits()
    this.#thread = new OwnThread({ code, data, variables, transferList: [statusPort], resourceLimits, receive })
    this.exited = this.#thread.exited
  }

  /** Resolves when the thread has loaded its code. Call it before any other step. */
  loaded(): Promise<StepResult> {
    return this.#resultOf('load')
  }

  /** Starts the node. If that fails, this rejects only after the thread has ended. */
  start(): Promise<StepResult> {
    void this.exited.then(haltAtExit(this.#halted, () => this.#thread.post({ kind: 'halt' })))
    this.#thread.post({ kind: 'start' })
    return this.#resultOf('start')
  }

  /** Stops the node, and ends the thread. */
  async stop(): Promise<StepResult> {
    this.#thread.post({ kind: 'stop' })
    const result = await this.#resultOf('stop')
    await this.#thread.terminate()
    return result
  }

  /** Opens a link, and gives the node its other end. */
  dial(env: Env, guard: Guard, handler: ClientLinkHandler): ThreadLink {
    const { port1, port2: port } = new MessageChannel()
    const unreadBytes = createSharedCounter()
    const link = new PortClientLink(env, guard, port1, unreadBytes, handler)
    this.#thread.post({ kind: 'connect', port, unreadBytes }, [port])
    return link
  }

  /**
   * Asks the node for its status, and blocks until it answers. Null if it has not answered in time. Later calls then
   * return null immediately, until that answer has arrived.
   */
  status(): NodeStatus | null {
    const answers = Atomics.load(this.#statusAnswers, 0)
    if (answers !== this.#statusQuestions || Atomics.load(this.#halted, 0) === 1) return null
    this.#statusQuestions = (answers + 1) | 0
    this.#thread.post({ kind: 'status' })
    // The wait is in a loop, because a late notification for the previous answer can end it early.
    const deadline = performance.now() + statusMsMax
    while (Atomics.load(this.#statusAnswers, 0) === answers) {
      if (Atomics.wait(this.#statusAnswers, 0, answers, deadline - performance.now()) === 'timed-out') return null
    }
    let status: NodeStatus | null = null
    for (let received; (received = receiveMessageOnPort(this.#statusPort)); ) status = received.message as NodeStatus
    return status
  }

  /** Asks the node without blocking. `listener` is not called if the thread exits first. */
  askReadiness(listener: (readiness: Readiness) => void): void {
    this.#readinessListeners.push(listener)
    this.#thread.post({ kind: 'readiness' })
  }

  /** Rejects if the step fails or the thread exits. */
  async #resultOf(step: StepResult['step']): Promise<StepResult> {
    const result = await new Promise<StepResult>((resolve, reject) => {
      this.#awaited.set(step, resolve)
      void this.exited.then(reject)
    })
    if (result.error === null) return result
    await this.#thread.terminate()
    throw fromSentError(result.error)
  }
}

/**
 * Returns a script that loads the built `node-worker.ts`.
 * @throws if that file is not found
 */
export function nodeWorkerCode(): string {
  const file = findNodeWorker()
  const load = `process.getBuiltinModule('node:module').createRequire(${JSON.stringify(file)})`
  // Yarn PnP keeps packages in archives. The thread does not run the application's preloads, so it has to set up PnP
  // itself before it can read them.
  const pnp = process.versions['pnp'] === undefined ? null : createRequire(file).resolve('pnpapi')
  const setup = pnp === null ? '' : `${load}(${JSON.stringify(pnp)}).setup();`
  return `${setup}${load}(${JSON.stringify(file)})`
}

/**
 * Finds the built `node-worker.ts`. A bundler does not copy that file, so a bundled application takes it from the
 * installed package.
 * @throws if there is none
 */
function findNodeWorker(): string {
  if (typeof ownNodeWorker === 'string' && existsSync(ownNodeWorker)) return ownNodeWorker
  for (const origin of [process.argv[1] ?? '', `${process.cwd()}/`]) {
    try {
      const directory = dirname(createRequire(origin).resolve('stretto/package.json'))
      const file = join(directory, 'dist/lib/server/embedded/thread/node-worker.js')
      if (existsSync(file)) return file
    } catch {
      // The package cannot be resolved from here, so the next origin is tried.
    }
  }
  throw new Error('the file of its thread was not found; install stretto beside this program')
}
