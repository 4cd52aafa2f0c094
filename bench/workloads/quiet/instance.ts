// The process of one instance of the quiet application: it makes the calls that the benchmark orders, and times them.
import { recordCallers } from '../../runner/callers.ts'
import type { InstanceSettings } from '../../systems/deployment.ts'
import {
  type Application,
  afterBid,
  type CallName,
  inBatches,
  type Lot,
  lotCount,
  lotId,
  newLots,
  newSession,
  pageSize
} from './application.ts'
import { openEtcd } from './etcd.ts'
import { openPostgres } from './postgres.ts'
import { openStretto } from './stretto.ts'

/** The call `none` does not use the store. It shows what the timers and the background work cost. */
export type PacedCall = CallName | 'none'

const lotsPerInsert = 50

/** The benchmark calls these methods through a `RemoteObject`, beginning with `open`. */
export class QuietInstance {
  #application!: Application
  readonly #bids: string[] = []

  async open(settings: InstanceSettings): Promise<void> {
    if (settings.kind === 'stretto') this.#application = await openStretto(settings)
    else this.#application = settings.kind === 'postgres' ? openPostgres(settings) : openEtcd(settings)
  }

  async fill(): Promise<void> {
    for (const lots of inBatches(newLots(), lotsPerInsert)) await this.#application.insert(lots)
  }

  isBesideLeader(): Promise<boolean> {
    return this.#application.isBesideLeader()
  }

  async warmUp(call: CallName, count: number): Promise<void> {
    for (let done = 0; done < count; done++) await this.#call(call)
  }

  /** Starts a call after each of these delays, even if earlier calls are pending. Returns how long each has taken. */
  async pace(call: PacedCall, delaysMs: readonly number[]): Promise<number[]> {
    const finish = recordCallers({ delaysMs }, () => this.#call(call))
    const { timesMs, errors } = await finish()
    if (errors.length > 0) throw errors[0]!
    return timesMs
  }

  /** The id of the lot of each transaction that the store has acknowledged to this instance. */
  acknowledgedBids(): readonly string[] {
    return this.#bids
  }

  /** Asks for one lot more than there are, so that a surplus entry of the index shows. */
  readIndex(): Promise<Lot[]> {
    return this.#application.page(lotCount + 1)
  }

  async #call(call: PacedCall): Promise<void> {
    const id = lotId(Math.floor(Math.random() * lotCount))
    switch (call) {
      case 'get':
        if ((await this.#application.get(id))?.id !== id) throw new Error(`a get has not returned ${id}`)
        return
      case 'put':
        await this.#application.put(id, newSession())
        return
      case 'transact':
        await this.#application.transact(id, afterBid)
        this.#bids.push(id)
        return
      case 'page':
        if ((await this.#application.page(pageSize)).length !== pageSize) throw new Error('a page is incomplete')
        return
      case 'none':
        return
    }
  }
}
