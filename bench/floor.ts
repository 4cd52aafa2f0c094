// Measures what a put, a get and a change for a watcher take at least on this machine, see `no-consensus/bare.ts`, and
// compares single calls of the product with it.
import { once } from 'node:events'
import { WebSocket } from 'ws'
import { cpuUsOf } from './host.ts'
import { rounded } from './measure.ts'
import { bareKind } from './no-consensus/bare.ts'
import { BaselineProcesses } from './no-consensus.ts'
import type { PlannedRun } from './plan.ts'
import type { BenchRun, Floor, FloorFigure } from './report.ts'

const warmUpCalls = 300
const calls = 300

type Kind = keyof Floor

export class FloorRuns {
  readonly figures: Partial<Record<Kind, FloorFigure>> = {}
  readonly #valueBytes: number
  readonly #watchers: number
  readonly #processes = new BaselineProcesses()
  #address: string | null = null

  constructor(valueBytes: number, watchers: number) {
    this.#valueBytes = valueBytes
    this.#watchers = watchers
  }

  /** Measures the floor right after this run of the product, if it had a single call in flight. */
  async compare(run: PlannedRun, own: BenchRun): Promise<void> {
    const kind = this.#kindOf(run)
    if (kind === null) return
    this.#address ??= await this.#start()
    const { floorMs, floorCpuUs } = await this.#measure(this.#address, kind)
    const ownMs = kind === 'change' ? own.figures['deliveryP50Ms']! : own.p50Ms
    const cpu = { floorCpuUs, ownCpuUs: kind === 'change' ? null : own.serverCpuUsPerOp }
    this.figures[kind] = { floorMs: rounded(floorMs, 3), ownMs, times: rounded(ownMs / floorMs, 2), ...cpu }
  }

  async stop(): Promise<void> {
    await this.#processes.stop()
  }

  #kindOf({ workload, connections, pace }: PlannedRun): Kind | null {
    if (!('inFlight' in pace) || pace.inFlight !== 1 || connections !== 1) return null
    if (workload === 'put' || workload === 'get') return workload
    return workload === 'watch' && this.#watchers === 1 ? 'change' : null
  }

  async #start(): Promise<string> {
    const others = [await this.#spawn(0, []), await this.#spawn(1, [])]
    return await this.#spawn(2, others)
  }

  async #spawn(number: number, others: readonly string[]): Promise<string> {
    const port = await this.#processes.spawn(directory => ({
      role: 'bare',
      file: `${directory}/disk-${number}`,
      others
    }))
    return `127.0.0.1:${port}`
  }

  /** The median time of a call, and the processor time of the processes for it. */
  async #measure(address: string, kind: Kind): Promise<Pick<FloorFigure, 'floorMs' | 'floorCpuUs'>> {
    const open = async (): Promise<WebSocket> => {
      const socket = new WebSocket(`ws://${address}`, { perMessageDeflate: false })
      await once(socket, 'open')
      return socket
    }
    const caller = await open()
    const receiver = kind === 'change' ? await open() : caller
    if (receiver !== caller) receiver.send(new Uint8Array([bareKind.watch]))
    const times: number[] = []
    let usedBefore: number | null = null
    for (let number = 0; number < warmUpCalls + calls; number++) {
      if (number === warmUpCalls) usedBefore = cpuUsOf(this.#processes.pids)
      const message = Buffer.alloc(8 + this.#valueBytes)
      message[0] = kind === 'get' ? bareKind.get : bareKind.put
      message.writeUInt32BE(number, 4)
      const answers = [...new Set([caller, receiver])].map(socket => once(socket, 'message'))
      const begun = performance.now()
      const received = once(receiver, 'message').then(() => performance.now())
      caller.send(message)
      times.push((await received) - begun)
      await Promise.all(answers)
    }
    const used = cpuUsOf(this.#processes.pids)
    for (const socket of new Set([caller, receiver])) socket.close()
    const sorted = times.slice(warmUpCalls).toSorted((a, b) => a - b)
    const floorCpuUs = used === null || usedBefore === null ? null : rounded((used - usedBefore) / calls, 0)
    return { floorMs: sorted[calls / 2]!, floorCpuUs }
  }
}
