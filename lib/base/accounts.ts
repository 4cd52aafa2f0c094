// Lets the simulator check the bytes, slots and credit that a process counts.
//
// An *account* is a running total that a limit depends on. A total that misses one release refuses work months later.
// So two rules hold: between events, each total is the sum of its parts, and once all is idle, nothing is owed.
//
// An object declares once how its accounts can be read. Only a simulated `Env` ever reads them, so counting costs no
// more than before, and no request can make a real node fail such a check. `sim/checks/accounts.ts` has the checks.

/** What one object knows of an account. The entries of one process that have the same name are added up. */
export interface AccountEntry {
  readonly total?: number
  /** What each holder has. The sum is checked only if an entry has this list, which may be empty. */
  readonly parts?: readonly number[]
  /**
   * By default, the total is zero when all is idle. A `lasting` total may stay, such as that of open connections. The
   * parts of a `remote` total are in other processes, so they add up only while no message is on its way.
   */
  readonly kind?: 'lasting' | 'remote'
}

/** Returns the entries of an object by the names of their accounts, or null once the object has ended for good. */
export type ReadAccounts = () => Readonly<Record<string, AccountEntry>> | null

export interface AuditedEnv {
  /** Takes the accounts of an object. Absent in a real process. */
  audit?(read: ReadAccounts): void
}

export function declareAccounts(env: AuditedEnv, read: ReadAccounts): void {
  env.audit?.(read)
}
