// A simulated cluster whose nodes need time for each request, and clients that can overload it.
import { readU16 } from '../../../lib/base/bytes.ts'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { clientFrameKind, framesOf } from '../../../lib/protocol/client.ts'
import { commandOffset } from '../../../lib/protocol/record.ts'
import type { SimNode } from '../../../lib/sim/node/sim-node.ts'
import { ProcessRun } from '../../../lib/sim/world/scheduler.ts'
import { type SimClient, SimClients } from './sim-clients.ts'

/** Processing times of a node, milliseconds. */
export interface Costs {
  /** For each message from or to a client. */
  readonly messageMs: number
  /** For each write in a received message. */
  readonly writeMs: number
}

const timeoutMs = 4_000

/** The results of puts. */
class Outcome {
  readonly ms: number
  offered = 0
  /** Responses in the measured time, also to earlier calls. */
  answered = 0
  refused = 0
  /** Other errors, by code and fate. */
  readonly failed: Record<string, number> = {}
  readonly #latencies: number[] = []

  constructor(ms: number) {
    this.ms = ms
  }

  get answeredPerSecond(): number {
    return (1_000 * this.answered) / this.ms
  }

  get p99Ms(): number {
    const sorted = this.#latencies.toSorted((a, b) => a - b)
    return sorted[Math.floor(0.99 * sorted.length)] ?? Number.POSITIVE_INFINITY
  }

  succeeded(tookMs: number): void {
    this.#latencies.push(tookMs)
  }

  rejected(error: unknown): void {
    if (!(error instanceof StrettoError)) throw error
    const { code, fate, retryAfterMs } = error
    if (code === 'OVERLOADED' && fate === 'not-applied' && retryAfterMs !== undefined) this.refused++
    else this.failed[`${code} ${fate}`] = (this.failed[`${code} ${fate}`] ?? 0) + 1
  }
}

export class SlowCluster extends SimClients {
  #answers = 0

  constructor(seed: number, { messageMs, writeMs }: Costs) {
    super(seed)
    const { memoryNetwork, nodes } = this.cluster
    const byId = new Map(nodes.map(node => [node.id, node]))
    const works = (node: SimNode | undefined, ms: number): void => {
      const processRun = node?.processRun
      if (processRun != null) processRun.stalledUntil = Math.max(processRun.stalledUntil, this.now) + ms
    }
    const onlooker = memoryNetwork.observer!
    memoryNetwork.observer = {
      sent: (from, to, bytes) => {
        onlooker.sent(from, to, bytes)
        if (!byId.has(to)) works(byId.get(from), messageMs)
      },
      arrived: (from, to, bytes) => {
        onlooker.arrived(from, to, bytes)
        if (!byId.has(from)) works(byId.get(to), messageMs + writeMs * writesIn(bytes))
      },
      lost: (from, to, bytes) => onlooker.lost(from, to, bytes)
    }
  }

  get term(): number {
    return this.cluster.leader?.node?.raft.status.term ?? 0
  }

  /** A closed loop: each caller waits for its response before the next call. */
  async closed(clients: readonly SimClient[], callers: number, ms: number): Promise<Outcome> {
    const outcome = new Outcome(ms)
    const until = this.now + ms
    const call = async (client: SimClient): Promise<void> => {
      while (this.now < until) await this.#put(client, outcome, until)
    }
    for (let at = 0; at < callers; at++) void call(clients[at % clients.length]!)
    const before = this.#answers
    await this.rest(ms)
    outcome.answered = this.#answers - before
    return outcome
  }

  /** An open loop: calls at a fixed rate, regardless of the responses. */
  async open(clients: readonly SimClient[], perSecond: number, ms: number): Promise<Outcome> {
    const outcome = new Outcome(ms)
    const until = this.now + ms
    const callerRun = new ProcessRun('callers')
    let due = 0
    let at = 0
    const tick = (): void => {
      if (this.now >= until) return
      due += perSecond / 1_000
      for (; due >= 1; due--) void this.#put(clients[at++ % clients.length]!, outcome, until)
      this.cluster.world.after(1, callerRun, tick)
    }
    tick()
    const before = this.#answers
    await this.rest(ms)
    outcome.answered = this.#answers - before
    return outcome
  }

  async #put({ db }: SimClient, outcome: Outcome, until: number): Promise<void> {
    const begun = this.now
    outcome.offered++
    try {
      await db.put(`key ${outcome.offered % 1_000}`, 'x', { timeout: timeoutMs })
      this.#answers++
      if (this.now <= until) outcome.succeeded(this.now - begun)
    } catch (error) {
      outcome.rejected(error)
    }
  }
}

export function writesIn(message: Uint8Array): number {
  const commands = (framesOf(message) ?? []).filter(frame => frame[4] === clientFrameKind.command)
  return commands.reduce((sum, frame) => sum + readU16(frame, commandOffset.count), 0)
}
