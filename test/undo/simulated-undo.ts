// Runs `undo --writes` as a process of its own against a simulated cluster.
import { Client } from '../../lib/client/kv-client.ts'
import type { Op, OpKind } from '../../lib/client/txn/operations.ts'
import { MemoryNet } from '../../lib/network/memory-net.ts'
import { NodeClock } from '../../lib/queue/store/node-clock.ts'
import { ProcessRun } from '../../lib/sim/world/scheduler.ts'
import { type UndoWritesResult, type UndoWritesTerms, undoWrites } from '../../lib/undo/writes/undo-writes.ts'
import { SimClients } from '../helpers/sim/sim-clients.ts'

/** `prefix` is empty or ends with a slash. */
export type SimulatedTerms = Partial<UndoWritesTerms> & { readonly prefix: string; readonly after: number }

/** These stall the run, or make it fail, at each of its transactions. */
interface CommitHooks {
  readonly beforeCommit?: () => Promise<unknown>
  readonly afterCommit?: () => Promise<unknown>
}

export class SimulatedUndo {
  readonly #sim: SimClients
  #runs = 0

  constructor(sim: SimClients) {
    this.#sim = sim
  }

  connect(): { readonly db: Client<Uint8Array>; readonly kill: () => void } {
    const { world, memoryNetwork, endpoints } = this.#sim.cluster
    const name = `undo${++this.#runs}`
    const processRun = new ProcessRun(name)
    const env = world.env(processRun, world.random(name))
    const parts = { env, net: new MemoryNet(memoryNetwork, env, name) }
    const db = new Client<Uint8Array>(parts, endpoints, { valueEncoding: 'bytes', timeout: 60_000 })
    const kill = (): void => {
      processRun.over = true
      memoryNetwork.kill(name)
    }
    return { db, kill }
  }

  start({ prefix, ...terms }: SimulatedTerms, { beforeCommit, afterCommit }: CommitHooks = {}) {
    const { db, kill } = this.connect()
    const { session } = db.internals
    const sendWrite = session.sendWrite.bind(session)
    const txn = db.txn.bind(db)
    db.txn = () => {
      session.sendWrite = async (...args: Parameters<typeof sendWrite>) => {
        session.sendWrite = sendWrite
        await beforeCommit?.()
        const answer = await sendWrite(...args)
        await afterCommit?.()
        return answer
      }
      return txn()
    }
    const range = { from: prefix, to: prefix === '' ? null : `${prefix.slice(0, -1)}0` }
    const now = (): number => Math.floor(new NodeClock(session).now())
    return {
      result: undoWrites(db, { ...range, isPreview: false, now, ...terms }).finally(() => void db.close()),
      kill
    }
  }

  async run(terms: SimulatedTerms, hooks?: CommitHooks): Promise<UndoWritesResult['report']> {
    return (await this.#sim.end(this.start(terms, hooks).result)).report
  }
}

/** What a preview and its run must have in common. */
export function summaryOf(report: UndoWritesResult['report']): object {
  const { undone, alreadyUndone, internal, kept, keys, counters, leftKeys, removedJobs, returnedJobs, untouchedJobs } =
    report
  const jobs = [removedJobs, returnedJobs, untouchedJobs].map(list => new Set<unknown>(list))
  return { undone, alreadyUndone, internal, kept, keys, counters, leftKeys, jobs }
}

/** Starts a single node. `commit` returns its revision, and `values` has those of the keys below `k/`. */
export async function startUndoTest() {
  const sim = await new SimClients(1, 1).awaitBootstrap()
  const { db } = sim.client()
  const revision = async (): Promise<number> => (await sim.end(db.read('any'))).revision
  const commit = async (...steps: Op<OpKind, string>[]): Promise<number> =>
    (
      await sim.end(
        db
          .txn()
          .then(...steps)
          .commit()
      )
    ).revision
  const values = async (): Promise<string[]> =>
    (await sim.end(db.range({ prefix: 'k/' }).toArray())).map(({ value }) => value)
  return { sim, db, undo: new SimulatedUndo(sim), revision, commit, values }
}
