// Starts a worker thread that belongs to stretto alone, in a process that belongs to an application.
//
// A plain worker thread shares more with its process than it seems to:
// - Node.js sends messages of its own through `parentPort`, for example under `--watch`. So the threads use a channel
//   that nobody else knows.
// - It inherits the options of the process, and reads `NODE_OPTIONS` again. Both can preload the application's modules,
//   which may listen at a port or start another store. So the thread gets neither.
import { MessageChannel, type MessagePort, receiveMessageOnPort, Worker, type WorkerOptions } from 'node:worker_threads'

/** The `workerData` of an own thread. */
export interface OwnThreadData<Data> {
  /** Use this instead of `parentPort`. */
  readonly port: MessagePort
  readonly data: Data
}

interface OwnThreadParts<Received> extends Pick<WorkerOptions, 'resourceLimits' | 'transferList'> {
  /** The program of the thread, as CommonJS. */
  readonly code: string
  readonly data: unknown
  /** Variables to add to those of the process. */
  readonly variables?: NodeJS.ProcessEnv
  readonly receive: (message: Received) => void
}

/** The handle to a thread. It keeps the process alive until the thread has ended. */
export class OwnThread<Sent, Received> {
  /** Resolves with the reason when the thread has ended, after its last message was received. */
  readonly exited: Promise<Error>
  readonly #worker: Worker
  readonly #port: MessagePort

  /** @throws if this runtime cannot start a thread, or is not permitted to */
  constructor({ code, data, variables, receive, transferList = [], resourceLimits = {} }: OwnThreadParts<Received>) {
    const { port1: port, port2: otherEnd } = new MessageChannel()
    // The permission model does not apply to the thread, which must still run no program that the process may not.
    const path = !(process.permission?.has('child') ?? true) && { PATH: '/dev/null' }
    const all = { ...process.env, ...variables, ...path, NODE_OPTIONS: undefined, WATCH_REPORT_DEPENDENCIES: undefined }
    this.#worker = new Worker(code, {
      eval: true,
      execArgv: [],
      env: Object.fromEntries(Object.entries(all).filter(([, value]) => value !== undefined)),
      workerData: { port: otherEnd, data } satisfies OwnThreadData<unknown>,
      transferList: [otherEnd, ...transferList],
      resourceLimits
    })
    this.#port = port.on('message', receive)
    this.exited = new Promise(resolve => {
      let failure: Error | null = null
      this.#worker.on('error', (error: Error) => (failure ??= error))
      this.#worker.once('exit', exitCode => {
        for (let last; (last = receiveMessageOnPort(port)); ) receive(last.message as Received)
        port.close()
        resolve(failure ?? new Error(`it has exited with code ${exitCode}`))
      })
    })
  }

  post(message: Sent, transferList: readonly (ArrayBuffer | MessagePort)[] = []): void {
    this.#port.postMessage(message, transferList)
  }

  async terminate(): Promise<void> {
    void this.#worker.terminate()
    await this.exited
  }
}
