// The process of one instance in the workload `contention`: it runs the callers that the benchmark orders.
import type { PostgresSettings } from '../testbed/stores/postgres.ts'
import type { StrettoSettings } from '../testbed/stores/stretto.ts'
import type { Application, Totals } from './applications/application.ts'
import { openPostgres } from './applications/postgres.ts'
import { openStretto } from './applications/stretto.ts'
import { startCallers, type Tally } from './callers.ts'
import type { CallName } from './calls.ts'

export type InstanceSettings = StrettoSettings | PostgresSettings

/** The benchmark calls these methods through a `RemoteObject`, beginning with `open`. */
export class Instance {
  #application!: Application
  readonly #stops = new Map<CallName, () => Promise<Tally>>()

  async open(settings: InstanceSettings): Promise<void> {
    this.#application = settings.kind === 'stretto' ? await openStretto(settings) : openPostgres(settings)
  }

  isBesideLeader(): boolean {
    return this.#application.isBesideLeader()
  }

  async prepare(turn: number): Promise<void> {
    await this.#application.prepare(turn)
  }

  startCallers(turn: number, call: CallName, callers: readonly number[]): void {
    this.#stops.set(call, startCallers(this.#application, turn, call, callers))
  }

  stopCallers(call: CallName): Promise<Tally> {
    return this.#stops.get(call)!()
  }

  readTotals(turn: number): Promise<Totals> {
    return this.#application.readTotals(turn)
  }
}
