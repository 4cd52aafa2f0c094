// Clients of the built-in workload that write below a prefix with quotas, which change all the time.
import type { Client } from '../../client/kv-client.ts'
import type { OracleQuotas } from '../oracle/quotas.ts'
import { check } from '../oracle/violation.ts'
import { CallerGroup, connectCaller } from './caller-group.ts'
import type { CallTracker, SimulatedCaller, WorkloadParts } from './workload.ts'

const prefixes = ['q/', 'q/1'] as const
const keysMax = 20
const lengthMax = 12
const restMsMax = 60

/** The oracle store says which writes fit: here, only the use that the cluster reports is compared. */
export class KvQuotas {
  readonly group: CallerGroup<Client>
  readonly #calls: CallTracker
  readonly #oracle: OracleQuotas

  constructor(parts: WorkloadParts, calls: CallTracker, oracle: OracleQuotas, count: number) {
    this.#calls = calls
    this.#oracle = oracle
    const round = (caller: SimulatedCaller, db: Client): Promise<void> => this.#round(caller, db)
    this.group = new CallerGroup(parts, calls, { first: 600, count, restMsMax, connect: connectCaller, round })
  }

  /** Checks the use of the quotas. Call it after the cluster has recovered, when no client writes. */
  async checkUse(store: Client, process: number): Promise<void> {
    if (this.group.callers.length === 0) return
    const quotas = await this.#calls.make(process, 'list quotas', () => store.quotas.list())
    const shown = quotas.map(({ prefix, bytes, keys }) => `${String(prefix)}: ${bytes} bytes, ${keys} keys`).toSorted()
    const expected = this.#oracle.states.map(({ prefix, bytes, keys }) => `${prefix}: ${bytes} bytes, ${keys} keys`)
    check(shown.join() === expected.toSorted().join(), 'IA3', () => {
      return `the quotas are reported as ${shown.join()} instead of ${expected.join()}`
    })
  }

  async #round({ random, process }: SimulatedCaller, db: Client): Promise<void> {
    const prefix = prefixes[random.below(prefixes.length)]!
    const key = `q/${random.below(keysMax)}`
    const value = 'x'.repeat(random.below(lengthMax))
    const dice = random.below(20)
    const make = (text: string, call: () => Promise<unknown>): Promise<unknown> => this.#calls.make(process, text, call)
    if (dice === 0) await make(`delete the quota of ${prefix}`, () => db.quotas.delete(prefix))
    else if (dice < 3) {
      const limits = { maxBytes: 20 + random.below(100), maxKeys: 2 + random.below(keysMax) }
      await make(`set the quota of ${prefix}`, () => db.quotas.set(prefix, limits))
    } else if (dice < 5) await make(`delete ${key}`, () => db.delete(key))
    else if (dice < 6) await make('delete all of q/1', () => db.deleteRange({ prefix: 'q/1' }))
    else if (dice < 8) await make(`append to ${key}`, () => db.append(key, value))
    else await make(`put ${key}`, () => db.put(key, value))
  }
}
