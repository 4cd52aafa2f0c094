// Runs a test of collections against a simulated node, and records the requests of its client.
import type { Test } from 'tap'
import type { StrettoError } from '../../../lib/base/errors/errors.ts'
import type { Client } from '../../../lib/client/kv-client.ts'
import { PendingRead } from '../../../lib/client/read/read-queue.ts'
import { indexCommand } from '../../../lib/collection/admin/index-admin.ts'
import { indexCommandOp } from '../../../lib/protocol/kv/indexes/commands.ts'
import {
  type IndexAnswer,
  type IndexQuery,
  indexQueryOp,
  packIndexAnswer,
  readIndexQuery
} from '../../../lib/protocol/kv/indexes/query.ts'
import type { MsgpackValue } from '../../../lib/protocol/msgpack.ts'
import { type SimClient, SimClients } from './sim-clients.ts'

export class SimCollections {
  readonly sim: SimClients
  readonly client: SimClient
  readonly db: Client
  /** A client that knows no index. */
  readonly other: Client
  readonly queries: IndexQuery[] = []
  /** The warnings of the process during the test. */
  readonly warnings: string[] = []
  declarations = 0
  /** While it is set, its result replaces the answers to the queries of `db`. */
  answerWith: ((answer: MsgpackValue) => Promise<MsgpackValue>) | null = null

  constructor(sim: SimClients) {
    this.sim = sim
    this.other = sim.client().db
    this.client = sim.client({
      observe: call => {
        const isRead = call instanceof PendingRead
        const fields = (isRead ? call.requests[0] : call.command) as readonly MsgpackValue[]
        if (!isRead && fields[0] === indexCommandOp.declareIndex) this.declarations++
        if (!isRead || fields[0] !== indexQueryOp) return call.promise
        this.queries.push(readIndexQuery(fields))
        return call.promise.then(this.answerWith) as Promise<never>
      }
    })
    this.db = this.client.db
  }

  pretend(answer: IndexAnswer | null): void {
    this.answerWith = answer && (async () => packIndexAnswer(answer))
  }

  sleep(ms: number): Promise<void> {
    return new Promise(resolve => this.sim.cluster.world.after(ms, null, resolve))
  }

  drop(id: number): Promise<unknown> {
    return this.other.internals.session.sendWrite(indexCommand({ op: 'dropIndex', id, isForced: true }))
  }

  rebuild(id: number, isGuarded = false): Promise<unknown> {
    return this.other.internals.session.sendWrite(indexCommand({ op: 'rebuildIndex', id, isGuarded }))
  }

  async compact(): Promise<void> {
    await this.other.cluster.compact((await this.other.put('unrelated', '')).revision)
  }

  /** Makes `db` believe that it has followed its node into a restored cluster. */
  moveToCluster(clusterId: string): void {
    const { session } = this.db.internals
    Object.defineProperty(session, 'clusterId', { value: clusterId, configurable: true })
    Object.assign(session.context.connections.active!.welcome!, { clusterId })
  }
}

/** Virtual time passes whenever `body` waits. */
export function collectionTest(
  parent: Test,
  name: string,
  body: (t: Test, world: SimCollections) => Promise<void>
): void {
  void parent.test(name, async t => {
    const sim = await new SimClients(1, 1).awaitBootstrap()
    const world = new SimCollections(sim)
    t.capture(process, 'emitWarning', (text: string) => world.warnings.push(text))
    await sim.end(body(t, world), 3_600_000)
  })
}

export function errorOf(call: Promise<unknown>): Promise<StrettoError | null> {
  return call.then(
    () => null,
    (error: StrettoError) => error
  )
}

export function keysOf(entries: readonly { readonly key: string }[]): string {
  return entries.map(({ key }) => key).join()
}
