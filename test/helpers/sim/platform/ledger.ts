// Clients that write all the time, with a record of what the cluster has acknowledged to them.
import { StrettoError } from '../../../../lib/base/errors/errors.ts'
import { Client } from '../../../../lib/client/kv-client.ts'
import type { SimCluster } from '../../../../lib/sim/cluster.ts'
import { SimulatedCaller } from '../../../../lib/sim/workload/workload.ts'

/** A key of one writer, whose value only grows: from the last acknowledged one to the last one that was sent. */
interface Written {
  acknowledged: number
  sent: number
}

/** Time without an acknowledged write. */
export interface Gap {
  readonly from: number
  readonly ms: number
}

const writers = 3
const keysOfWriter = 20
const restMs = 280
const restMsMore = 40
const timeout = 10_000
/** Older revisions are compacted. */
const revisionsKept = 500

export class Ledger {
  /** Number of acknowledged writes. */
  writes = 0
  readonly #cluster: SimCluster
  readonly #written = new Map<string, Written>()
  #lastAt: number
  #longest: Gap = { from: 0, ms: 0 }
  #readers = writers
  /** The clients of the writers; empty while they pause. */
  #clients: Client[] = []
  readonly #callers: SimulatedCaller[]

  constructor(cluster: SimCluster) {
    this.#cluster = cluster
    this.#lastAt = cluster.world.now
    this.#callers = Array.from({ length: writers }, (_, at) => new SimulatedCaller(cluster, at + 1))
    this.reconnect()
    for (const caller of this.#callers) this.#run(caller).catch((error: Error) => cluster.fail(error))
  }

  pause(): void {
    for (const client of this.#clients.splice(0)) void client.close()
  }

  /** A client stays with its cluster, so a restored cluster needs new ones. */
  reconnect(): void {
    this.pause()
    this.#clients = this.#callers.map(connect)
  }

  /** The longest gap since the last call. */
  takeLongestGap(): Gap {
    const gap = this.#longest
    this.#longest = { from: 0, ms: 0 }
    return gap
  }

  /** Reads everything with a new client. Returns what differs from the record. */
  async check(): Promise<readonly string[]> {
    const db = connect(new SimulatedCaller(this.#cluster, ++this.#readers))
    const faults: string[] = []
    for (const [key, written] of this.#written) {
      const { acknowledged } = written
      const value = Number((await db.get(key))?.value ?? 0)
      if (value < acknowledged || value > written.sent)
        faults.push(`${key} is ${value}; acknowledged: ${acknowledged}, sent: ${written.sent}`)
    }
    const { revision } = await db.read('any')
    if (revision > revisionsKept) await db.cluster.compact(revision - revisionsKept)
    await db.close()
    return faults
  }

  /** Increments a counter and puts a growing number in turn. */
  async #run(caller: SimulatedCaller): Promise<void> {
    const { process, random } = caller
    const count = `count ${process}`
    for (let number = 1; ; number++) {
      while (this.#clients.length === 0) await caller.sleep(restMs)
      const db = this.#clients[process - 1]!
      const key = `value ${process} ${number % keysOfWriter}`
      const written = this.#writtenAt(number % 2 === 0 ? count : key)
      try {
        if (number % 2 === 0) {
          written.sent++
          await db.increment(count)
          written.acknowledged++
        } else {
          written.sent = number
          await db.put(key, String(number))
          written.acknowledged = number
        }
        this.#acknowledged()
      } catch (error) {
        if (!(error instanceof StrettoError)) throw error
      }
      await caller.sleep(restMs + random.below(restMsMore))
    }
  }

  #writtenAt(key: string): Written {
    let written = this.#written.get(key)
    if (written === undefined) this.#written.set(key, (written = { acknowledged: 0, sent: 0 }))
    return written
  }

  #acknowledged(): void {
    const { now } = this.#cluster.world
    this.writes++
    if (now - this.#lastAt > this.#longest.ms) this.#longest = { from: this.#lastAt, ms: now - this.#lastAt }
    this.#lastAt = now
  }
}

/** The nodes serve no TLS here, which clients expect of addresses like theirs. */
function connect({ parts, endpoints }: SimulatedCaller): Client {
  return new Client(
    parts,
    endpoints.map(address => `ws://${address}`),
    { timeout }
  )
}
