// A process of the workload `transfer`, which runs either one node or all callers.
import type { Sample } from '../../runner/workload.ts'
import type { EmbeddedSettings } from '../../systems/embedded.ts'
import { loadBuiltEntry } from '../../systems/packages.ts'
import type { PostgresSettings } from '../../systems/postgres.ts'
import type { Bank, BankRow } from './bank.ts'
import { BankCallers, type BankLoad } from './callers.ts'
import { defineBank, definedBank } from './defined-machine.ts'
import { keyValueBank } from './key-value.ts'
import { postgresBank } from './postgres.ts'
import { bankTableMachine, tableMachineBank } from './table-machine.ts'

export type BankMachine = 'defined' | 'table' | 'key-value'

export type BankAddress =
  | PostgresSettings
  | { readonly kind: BankMachine; readonly root: string; readonly endpoints: readonly string[] }

/** PostgreSQL has no timeout here either. */
const patient = { timeout: '60s' } as const

/** The benchmark calls these methods through a `RemoteObject`: only `startNode`, or `open` and then the others. */
export class TransferInstance {
  #callers!: BankCallers

  async startNode(kind: BankMachine, { root, options }: EmbeddedSettings, load: BankLoad): Promise<void> {
    const { startNode, startStore } = loadBuiltEntry(root, './node')
    const { thread: _, ...common } = options
    const starters = {
      defined: () => startNode({ ...common, machine: defineBank(root, load.keepsHistory) }),
      table: () => startNode({ ...common, machine: bankTableMachine() }),
      'key-value': () => startStore(options)
    }
    await (await starters[kind]()).ready(patient)
  }

  open(address: BankAddress, load: BankLoad, serverPids: readonly number[]): Promise<void> {
    this.#callers = new BankCallers(connectBank(address), load, serverPids)
    return this.#callers.createBalances()
  }

  warmUp(inFlight: number, durationMs: number): Promise<void> {
    return this.#callers.warmUp(inFlight, durationMs)
  }

  tune(inFlight: number, durationMs: number): Promise<void> {
    return this.#callers.tune(inFlight, durationMs)
  }

  measure(inFlight: number, durationMs: number): Promise<Sample> {
    return this.#callers.measure(inFlight, durationMs)
  }

  audit(): Promise<void> {
    return this.#callers.audit()
  }
}

function connectBank(address: BankAddress): Bank {
  if (address.kind === 'postgres') return postgresBank(address)
  const { kind, root, endpoints } = address
  const { connect, connectMachine } = loadBuiltEntry(root, './client')
  if (kind === 'key-value') return keyValueBank(connect<BankRow>(endpoints, { valueEncoding: 'json', ...patient }))
  const connection = connectMachine(endpoints, patient)
  return kind === 'defined' ? definedBank(root, connection) : tableMachineBank(connection)
}
