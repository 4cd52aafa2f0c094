// The process of one instance in the workload `contention`: it runs the callers that the benchmark orders.
import type { Pace } from '../../runner/pace.ts'
import type { InstanceSettings } from '../../systems/deployment.ts'
import type { PostgresSettings } from '../../systems/postgres.ts'
import type { Application, Totals } from './application.ts'
import type { CallName } from './calls.ts'
import { openPostgres } from './postgres.ts'
import { openStretto } from './stretto.ts'
import { startTally, type Tally } from './tally.ts'

/** The benchmark calls these methods through a `RemoteObject`, beginning with `open`. */
export class ContentionInstance {
  #application!: Application
  readonly #stops = new Map<CallName, () => Promise<Tally>>()

  async open(settings: InstanceSettings): Promise<void> {
    this.#application =
      settings.kind === 'stretto' ? await openStretto(settings) : openPostgres(settings as PostgresSettings)
  }

  isBesideLeader(): boolean {
    return this.#application.isBesideLeader()
  }

  async prepare(turn: number): Promise<void> {
    await this.#application.prepare(turn)
  }

  startCallers(turn: number, call: CallName, pace: Pace, instance: number): void {
    this.#stops.set(call, startTally(this.#application, turn, call, pace, instance))
  }

  stopCallers(call: CallName): Promise<Tally> {
    return this.#stops.get(call)!()
  }

  readTotals(turn: number): Promise<Totals> {
    return this.#application.readTotals(turn)
  }
}
