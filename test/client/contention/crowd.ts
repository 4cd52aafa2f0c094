// Three clients of a simulated cluster, whose callers compete in virtual time.

import type { StrettoError } from '../../../lib/base/errors/errors.ts'
import { Random } from '../../../lib/base/random.ts'
import type { Client, Transaction } from '../../../lib/client/client.ts'
import { type MessageDelays, type SimClient, SimClients } from '../../helpers/sim/sim-clients.ts'

export const upTo = (count: number): number[] => Array.from({ length: count }, (_, at) => at)
export const never = new Promise<never>(() => {})
export const isRefusal = ({ message }: StrettoError): boolean => message.includes('than can be served in time')
export const plusOne = (value: string | null): string => String(Number(value ?? 0) + 1)

export async function raise(tx: Transaction<string>, key: string): Promise<number> {
  const next = Number((await tx.get(key))?.value ?? 0) + 1
  tx.put(key, String(next))
  return next
}

/** The times count from the first visit. */
export interface Visit {
  readonly calledAt: number
  readonly endedAt: number
  readonly error: StrettoError | undefined
}

export class Crowd {
  readonly sim: SimClients
  readonly clients: readonly SimClient[]

  private constructor(sim: SimClients, clients: readonly SimClient[]) {
    this.sim = sim
    this.clients = clients
  }

  /** One node is enough for all that does not concern faults of nodes. */
  static async start(delays?: MessageDelays, { seed = 1, nodes = 1 } = {}): Promise<Crowd> {
    const sim = await new SimClients(seed, nodes, undefined, delays).awaitBootstrap()
    return new Crowd(sim, await sim.clients(3))
  }

  db(caller: number): Client {
    return this.clients[caller % 3]!.db
  }

  sleep(ms: number): Promise<void> {
    return new Promise(resolve => void this.sim.cluster.world.after(ms, null, resolve))
  }

  /** Makes `count` calls with `callers` of them at a time. Returns their rate per virtual millisecond. */
  async rate(callers: number, count: number, call: (db: Client, caller: number) => Promise<unknown>): Promise<number> {
    const start = this.sim.now
    let left = count
    const loop = async (caller: number): Promise<void> => {
      while (left-- > 0) await call(this.db(caller), caller)
    }
    await this.sim.end(Promise.all(upTo(callers).map(loop)))
    return count / (this.sim.now - start)
  }

  abortAfter(ms: number): AbortSignal {
    const controller = new AbortController()
    this.sim.cluster.world.after(ms, null, () => controller.abort())
    return controller.signal
  }

  /** Makes `perMs` calls in a millisecond at random moments, whether or not earlier ones have ended. */
  visitors(perMs: number, ms: number, call: (db: Client, id: number) => Promise<unknown>): Promise<Visit[]> {
    const start = this.sim.now
    const random = new Random(1, 'visitors')
    const visit = async (calledAt: number, id: number): Promise<Visit> => {
      await this.sleep(calledAt)
      const error = await call(this.db(id), id).then(
        () => undefined,
        (error: StrettoError) => error
      )
      return { calledAt, endedAt: this.sim.now - start, error }
    }
    const moments = upTo(perMs * ms)
      .map(() => random.below(ms))
      .toSorted((a, b) => a - b)
    return this.sim.end(Promise.all(moments.map(visit)))
  }

  /** Repeats `noise` with a pause until `call` has ended. */
  async beside<T>(noise: () => Promise<unknown>, pauseMs: number, call: Promise<T>): Promise<T> {
    const progress = { isOver: false }
    const loop = async (): Promise<void> => {
      while (!progress.isOver) await noise().then(() => this.sleep(pauseMs))
    }
    const ended = call.finally(() => (progress.isOver = true))
    return (await this.sim.end(Promise.all([ended, loop()])))[0]
  }

  /**
   * Lets a transaction of `db` lose once, and resolves when its second run holds a reservation for `keys`, for about a
   * second. That run writes the first key when `end` has resolved.
   */
  async hold(db: Client, keys: readonly string[], end: Promise<unknown> = never) {
    const held = { runs: 0, call: Promise.resolve() }
    await this.sim.end(
      new Promise<void>(resolve => {
        held.call = db.transact(async tx => {
          await tx.getMany(keys)
          if (++held.runs === 1) await Promise.all([db.put(keys[0]!, '0'), this.sleep(400)])
          else {
            resolve()
            await end
          }
          tx.put(keys[0]!, '100')
        })
      })
    )
    return held
  }

  /** Returns the virtual time that a call takes. */
  async timed(call: Promise<unknown>): Promise<number> {
    const start = this.sim.now
    await this.sim.end(call)
    return this.sim.now - start
  }

  /** Makes calls of the first client that lose their first run, and then share a pipeline in this order. */
  pipeline<T>(key: string, calls: readonly ((db: Client) => Promise<T>)[]): Promise<PromiseSettledResult<T>[]> {
    const db = this.db(0)
    // The calls read before the put is sent, and commit behind it.
    db.internals.session.context.env.defer(() => db.internals.session.context.env.defer(() => void db.put(key, '0')))
    return this.sim.end(Promise.allSettled(calls.map(call => call(db))))
  }
}
