// Runs `undo --writes` as a process of its own against a simulated cluster.
import { Client } from '../../lib/client/kv-client.ts'
import { MemoryNet } from '../../lib/network/memory-net.ts'
import { ProcessRun } from '../../lib/sim/world/scheduler.ts'
import { type UndoWritesResult, type UndoWritesTerms, undoWrites } from '../../lib/undo/writes/undo-writes.ts'
import type { SimClients } from '../helpers/sim/sim-clients.ts'

/** `prefix` is empty or ends with a slash. */
export type SimulatedTerms = Partial<UndoWritesTerms> & { readonly prefix: string; readonly after: number }

export class SimulatedUndo {
  readonly #sim: SimClients
  #runs = 0

  constructor(sim: SimClients) {
    this.#sim = sim
  }

  /** @param afterRead - Stalls the run each time that it has learned the current revision. */
  start(
    { prefix, ...terms }: SimulatedTerms,
    afterRead?: () => Promise<void>
  ): {
    readonly result: Promise<UndoWritesResult>
    readonly kill: () => void
  } {
    const { world, memoryNetwork, endpoints } = this.#sim.cluster
    const name = `undo${++this.#runs}`
    const processRun = new ProcessRun(name)
    const env = world.env(processRun, world.random(name))
    const parts = { env, net: new MemoryNet(memoryNetwork, env, name) }
    const db = new Client<Uint8Array>(parts, endpoints, { valueEncoding: 'bytes', timeout: 60_000 })
    const read = db.read.bind(db)
    if (afterRead !== undefined)
      Object.assign(db, { read: (key: string) => read(key).then(result => afterRead().then(() => result)) })
    const range = { from: prefix, to: prefix === '' ? null : `${prefix.slice(0, -1)}0` }
    const result = undoWrites(db, { ...range, isPreview: false, now: () => world.now, ...terms }).finally(
      () => void db.close()
    )
    const kill = (): void => {
      processRun.over = true
      memoryNetwork.kill(name)
    }
    return { result, kill }
  }

  async run(terms: SimulatedTerms): Promise<UndoWritesResult['report']> {
    return (await this.#sim.end(this.start(terms).result)).report
  }
}
