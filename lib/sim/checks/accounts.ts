// Checks the accounts of bytes, slots and credit that nodes and clients declare (`base/accounts.ts`).
import type { AccountEntry, ReadAccounts } from '../../base/accounts.ts'
import { check } from '../oracle/violation.ts'

interface Process {
  readonly name: string
  readonly over?: boolean
}

interface Balance {
  total: number
  /** The sum of the parts; null if the account lists none. */
  sum: number | null
  kind: AccountEntry['kind']
}

/** A wrong total stays wrong, so checks can be rare enough to take a small, constant share of a run's time. */
const eventsPerItem = 4
/** Longer than the time after which a node gives up a request, or notices that a client is gone. */
const settleMsMax = 15_000
const settleStepMs = 7

/** Reads the accounts of all running processes. */
export class AccountChecker {
  readonly #sources = new Map<ReadAccounts, Process>()
  #eventsUntilCheck = 0

  /** Returns the `audit` for the `Env` of this process. */
  auditOf(process: Process): (read: ReadAccounts) => void {
    return read => void this.#sources.set(read, process)
  }

  afterEvent(): void {
    if (--this.#eventsUntilCheck <= 0) this.checkSums()
  }

  /** IQ1: each total is the sum of its parts. Returns the accounts that are not settled, each with its description. */
  checkSums(): Map<string, string> {
    const unsettled = new Map<string, string>()
    for (const [name, { total, sum, kind }] of this.#readBalances()) {
      const text = (): string => `${name}: the total is ${total}${sum === null ? '' : `, and its parts have ${sum}`}`
      check(kind === 'remote' || (total >= 0 && total === (sum ?? total)), 'IQ1', text)
      if (kind !== 'lasting' && total !== (kind === 'remote' ? (sum ?? 0) : 0)) unsettled.set(name, text())
    }
    return unsettled
  }

  /**
   * IQ2: nothing is owed once all is idle. Work such as the renewal of a lease never stops, so each account may be
   * settled at a moment of its own. One that has leaked never is.
   */
  async checkSettled(pass: (ms: number) => unknown): Promise<void> {
    let owed = this.checkSums()
    for (let ms = 0; owed.size > 0 && ms < settleMsMax; ms += settleStepMs) {
      await pass(settleStepMs)
      owed = new Map([...this.checkSums()].filter(([name]) => owed.has(name)))
    }
    check(owed.size === 0, 'IQ2', () => `after ${settleMsMax} ms without calls, ${[...owed.values()].join('; ')}`)
  }

  #readBalances(): Map<string, Balance> {
    const balances = new Map<string, Balance>()
    let items = 0
    for (const [read, process] of this.#sources) {
      const entries = process.over ? null : read()
      if (entries === null) this.#sources.delete(read)
      for (const [account, { total = 0, parts, kind }] of Object.entries(entries ?? {})) {
        const name = kind === 'remote' ? account : `${account} at ${process.name}`
        const balance = balances.get(name) ?? { total: 0, sum: null, kind }
        balances.set(name, balance)
        balance.total += total
        if (parts !== undefined) balance.sum = parts.reduce((sum, part) => sum + part, balance.sum ?? 0)
        items += 1 + (parts?.length ?? 0)
      }
    }
    this.#eventsUntilCheck = eventsPerItem * items
    return balances
  }
}
