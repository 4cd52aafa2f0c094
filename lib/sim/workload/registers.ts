// Registers of the built-in workload: reads and writes of single keys and of pairs, recorded as one history.
import { StrettoError } from '../../base/errors/errors.ts'
import type { Entry, Resolution } from '../../client/results.ts'
import type { Store } from '../../client/store.ts'
import { op } from '../../client/txn/operations.ts'
import { History, type HistoryOperation } from '../history/history.ts'
import { reportVerdict } from '../history/report.ts'
import {
  type StoreInput,
  type StoreOutput,
  type TransactionStep,
  transactionModel
} from '../history/transaction-model.ts'
import { type Observations, pairedKeys } from './observations.ts'
import type { Calls } from './workload.ts'

export const registers = ['a', 'b', 'c', 'd', 'e', 'f'] as const

/** What a client needs for single keys. */
export interface RegisterStore {
  put(key: string, value: string, options?: { readonly ifRevision?: number }): Promise<{ readonly revision: number }>
  delete(key: string): Promise<{ readonly revision: number }>
  read(
    key: string,
    options?: { readonly consistency: 'lease' | 'linearizable' }
  ): Promise<{ readonly entry: Entry<string> | null; readonly revision: number }>
  resolve(operationId: string): Promise<Resolution<string>>
}
type Recorded = HistoryOperation<StoreInput, StoreOutput>

/** The part of the built-in workload whose history is checked for linearizability. */
export class KvRegisters {
  readonly #history = new History<StoreInput, StoreOutput>()
  readonly #calls: Calls
  readonly #observations: Observations
  readonly #leaseReads: boolean

  /** @param leaseReads - Every other client reads by the lease of the leader, which must be as good. */
  constructor(calls: Calls, observations: Observations, leaseReads = false) {
    this.#calls = calls
    this.#observations = observations
    this.#leaseReads = leaseReads
  }

  /** @throws Violation */
  check(): void {
    reportVerdict(this.#history, transactionModel, 'a register')
  }

  /** False if the write failed. */
  put(store: RegisterStore, process: number, key: string): Promise<boolean> {
    const value = this.#observations.newValue(process)
    return this.#write(store, process, { f: 'put', key, value }, () => store.put(key, value))
  }

  async delete(store: RegisterStore, process: number, key: string): Promise<void> {
    await this.#write(store, process, { f: 'delete', key }, () => store.delete(key))
  }

  /** Reads a key and writes it on condition that it has not changed. */
  async compareAndSet(store: RegisterStore, process: number, key: string): Promise<void> {
    const seen = await this.get(store, process, key)
    if (seen === undefined) return
    const value = this.#observations.newValue(process)
    const input = { f: 'cas', key, expected: seen?.value ?? null, value } as const
    await this.#write(store, process, input, () => store.put(key, value, { ifRevision: seen?.modRevision ?? 0 }))
  }

  /** Undefined if the read failed. */
  async get(store: RegisterStore, process: number, key: string): Promise<Entry<string> | null | undefined> {
    const operation = this.#history.invoke(process, { f: 'get', key }, this.#calls.now)
    try {
      const consistency = this.#leaseReads && process % 2 === 1 ? 'lease' : 'linearizable'
      const read = (): ReturnType<RegisterStore['read']> => store.read(key, { consistency })
      const { entry, revision } = await this.#calls.make(process, `get ${key}`, read)
      this.#history.ok(operation, entry?.value ?? null, this.#calls.now, revision + 0.5)
      this.#observations.observeAnswer(process, revision)
      if (entry !== null) this.#observations.observeEntry(entry)
      return entry
    } catch (error) {
      this.#history.rejected(operation, error, this.#calls.now)
      return undefined
    }
  }

  async getPair(store: Store, process: number): Promise<void> {
    const steps = pairedKeys.map(key => ['get', key, null] as const)
    const operation = this.#history.invoke(process, { f: 'txn', steps }, this.#calls.now)
    try {
      const entries = await this.#calls.make(process, 'get p q', () => store.getMany(pairedKeys))
      const found = pairedKeys.map((key, at) => ['get', key, entries[at]?.value ?? null] as const)
      this.#history.ok(operation, found, this.#calls.now)
    } catch (error) {
      this.#history.rejected(operation, error, this.#calls.now)
    }
  }

  /** Reads and writes both keys atomically. */
  async exchangePair(store: Store, process: number): Promise<void> {
    const [p, q] = [this.#observations.newValue(process), this.#observations.newValue(process)]
    const steps = [get('p', null), put('p', p), get('q', null), put('q', q)]
    await this.#change(store, process, 'exchange p q', steps, async () => {
      const ops = [op.get('p'), op.put('p', p), op.get('q'), op.put('q', q)] as const
      const { responses, revision } = await store
        .txn()
        .then(...ops)
        .commit()
      const [before, , other] = responses
      this.#observations.observeWrite(revision, 'p', p)
      this.#observations.observeWrite(revision, 'q', q)
      return { revision, found: [get('p', before), put('p', p), get('q', other), put('q', q)] }
    })
  }

  async clearPair(store: Store, process: number): Promise<void> {
    const steps: TransactionStep[] = [
      ['delete', 'p'],
      ['delete', 'q']
    ]
    await this.#change(store, process, 'clear p q', steps, async () => {
      const { revision } = await store.deleteRange({ from: 'p', to: 'r' })
      return { revision, found: steps }
    })
  }

  /** Records several changes that apply atomically. */
  async #change(
    store: Store,
    process: number,
    text: string,
    steps: readonly TransactionStep[],
    call: () => Promise<{ readonly revision: number; readonly found: readonly TransactionStep[] }>
  ): Promise<void> {
    const operation = this.#history.invoke(process, { f: 'txn', steps }, this.#calls.now)
    try {
      const { revision, found } = await this.#calls.make(process, text, call)
      this.#history.ok(operation, found, this.#calls.now, revision)
      this.#observations.observeAnswer(process, revision)
    } catch (error) {
      await this.#recordFailure(store, process, operation, error)
    }
  }

  async #write(
    store: RegisterStore,
    process: number,
    input: Exclude<StoreInput, { readonly f: 'get' | 'txn' }>,
    call: () => Promise<{ readonly revision: number }>
  ): Promise<boolean> {
    const operation = this.#history.invoke(process, input, this.#calls.now)
    try {
      const { revision } = await this.#calls.make(process, `${input.f} ${input.key}`, call)
      this.#history.ok(operation, null, this.#calls.now, revision)
      this.#observations.observeAnswer(process, revision)
      if (input.f !== 'delete') this.#observations.observeWrite(revision, String(input.key), String(input.value))
      return true
    } catch (error) {
      await this.#recordFailure(store, process, operation, error)
      return false
    }
  }

  /** Records a failed write. If its fate is unknown, asks the cluster for the outcome. */
  async #recordFailure(store: RegisterStore, process: number, operation: Recorded, error: unknown): Promise<void> {
    const unknown = error instanceof StrettoError && error.fate === 'unknown'
    if (unknown && error.operationId !== undefined) await this.#resolve(store, process, operation, error.operationId)
    else this.#history.rejected(operation, error, this.#calls.now)
  }

  /** Asks for the outcome of a write. The answer must never change. */
  async #resolve(store: RegisterStore, process: number, operation: Recorded, operationId: string): Promise<void> {
    try {
      const resolution = await this.#calls.make(process, 'resolve', () => store.resolve(operationId))
      if (resolution === 'not-applied') this.#history.fail(operation, this.#calls.now)
      else if (resolution === 'expired') this.#history.info(operation, this.#calls.now)
      else this.#history.ok(operation, null, this.#calls.now, resolution.applied.revision)
    } catch (error) {
      if (!(error instanceof StrettoError)) throw error
      // The outcome of the write stays unknown.
      this.#history.info(operation, this.#calls.now)
    }
  }
}

function get(key: string, entry: Entry<string> | null | undefined): TransactionStep {
  return ['get', key, entry?.value ?? null]
}

function put(key: string, value: string): TransactionStep {
  return ['put', key, value]
}
