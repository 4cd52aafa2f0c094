// Runs the callers of one bank in the workload `transfer`, and counts their calls for the audit.
import { measureCallers } from '../../runner/callers.ts'
import { startCostMeter } from '../../runner/host.ts'
import type { Sample } from '../../runner/workload.ts'
import { auditBank } from './audit.ts'
import { type Bank, type BankCall, balanceCounts, balanceTables, bankPages, numberedTransfer } from './bank.ts'

export interface BankLoad {
  readonly call: BankCall
  readonly branches: number
  /** The system also keeps the previous value of each changed row. */
  readonly keepsHistory?: boolean
}

/** PostgreSQL accepts 100 connections by default. */
const connectionCounts = [1, 2, 4, 8, 16, 32, 64]
const warmUpCallers = 64

export class BankCallers {
  readonly #bank: Bank
  readonly #load: BankLoad
  readonly #serverPids: readonly number[]
  #calls = 0
  #connections = Number.NaN

  constructor(bank: Bank, load: BankLoad, serverPids: readonly number[]) {
    this.#bank = bank
    this.#load = load
    this.#serverPids = serverPids
  }

  async createBalances(): Promise<void> {
    const counts = balanceCounts(this.#load.branches)
    for (const page of balanceTables.flatMap(table => bankPages(table, counts[table]))) await this.#bank.create(page)
  }

  /** A single caller makes too few calls for V8 to compile their code. */
  async warmUp(inFlight: number, durationMs: number): Promise<void> {
    await this.measure(Math.max(inFlight, warmUpCallers), durationMs)
  }

  /** Chooses the number of connections, if the bank has one, and warms them up. */
  async tune(inFlight: number, durationMs: number): Promise<void> {
    if (this.#bank.setConnections !== undefined) {
      this.#connections = await fastestConnections(inFlight, async count => {
        await this.#bank.setConnections!(count)
        return (await this.measure(inFlight, durationMs / 4)).figures['opsPerSecond']!
      })
      await this.#bank.setConnections(this.#connections)
    }
    await this.measure(inFlight, durationMs / 2)
  }

  /** @throws if a call has failed, because the audit could not know whether it was applied */
  async measure(inFlight: number, durationMs: number): Promise<Sample> {
    const { call, branches } = this.#load
    const failures: unknown[] = []
    const callOnce = async (bank: Bank): Promise<void> => {
      try {
        await bank[call]!(numberedTransfer(this.#calls++, branches))
      } catch (error) {
        failures.push(error)
        throw error
      }
    }
    const callsBefore = this.#calls
    // Unlike the meter of `measureCallers`, these include the processes that PostgreSQL forks.
    const meters = [process.pid, ...this.#serverPids].map(pid => startCostMeter([pid]))
    const plan = { pace: { inFlight }, leadInMs: durationMs / 10, durationMs, pids: [] }
    const sample = await measureCallers([this.#bank], callOnce, plan)
    if (failures.length > 0) throw failures[0]
    const [client, ...servers] = meters.map(read => (1_000 * read().cpuMs) / (this.#calls - callsBefore))
    const serverCpuUsPerOp = servers.reduce((sum, each) => sum + each, 0)
    if (Number.isNaN(serverCpuUsPerOp) && !Number.isNaN(client)) throw new Error('one of its servers has ended')
    const costs = {
      cpuUsPerOp: client! + serverCpuUsPerOp,
      clientCpuUsPerOp: client!,
      serverCpuUsPerOp,
      busiestServerCpuUsPerOp: Math.max(...servers)
    }
    return { ...sample, figures: { ...sample.figures, ...costs, connections: this.#connections } }
  }

  audit(): Promise<void> {
    return auditBank(this.#bank, this.#load.call, this.#load.branches, this.#calls)
  }
}

/** Tries each number on the way up and on the way down, so that a drift of the machine's speed favours none. */
export async function fastestConnections(
  callers: number,
  rateWith: (count: number) => Promise<number>
): Promise<number> {
  const counts = [...new Set(connectionCounts.map(count => Math.min(count, callers)))]
  const rates = new Map<number, number>()
  for (const count of [...counts, ...counts.toReversed()])
    rates.set(count, (rates.get(count) ?? 0) + (await rateWith(count)))
  return counts.reduce((best, count) => (rates.get(count)! > rates.get(best)! ? count : best))
}
