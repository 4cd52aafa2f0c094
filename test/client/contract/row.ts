// The form of a row of the table: how to make one call, and the traits that decide which promises apply to it.
import type { Testbed } from '../../tools/scoreboard/testbed/testbed.ts'
import type { Connection, Family } from './families.ts'

/** What a circumstance passes to a call. It sets only the limit that the row names. */
export interface Limits {
  readonly timeout?: number
  readonly wait?: number
  readonly signal?: AbortSignal
}

/** Lets a row prepare something of which the client of the call knows nothing. */
export interface OtherClient<Handles> {
  readonly handles: Handles
  readonly testbed: Testbed
}

interface Traits<Handles, Filled, Prepared> {
  /** The option that limits the time of the call, or null if it has none. The default is `timeout`. */
  readonly limit?: 'timeout' | 'wait' | null
  readonly lacksSignal?: true
  /** The call may write, and so it must act on what the earlier writes of its client leave, awaited or not. */
  readonly isOrdered?: true
  /** The call takes any number of steps. Each has the whole timeout, and a failure keeps the earlier ones. */
  readonly isStepwise?: true
  /** The call is a loop, or waits for something that may never happen. So `close` may end it. */
  readonly endsOnClose?: true
  /** The client goes on with the work after the call has failed, so the fate does not predict the state. */
  readonly goesOn?: true
  /** A worker shares the client, and always has a request open. */
  readonly hasWorker?: true
  /** Runs on the same client before the call, and makes its third argument. */
  prepare?(handles: Handles, filled: Filled, other: OtherClient<Handles>): Prepared | Promise<Prepared>
}

export interface Row extends Traits<unknown, unknown, unknown> {
  /** The method as the reference names it, and after a comma what tells its rows apart. */
  readonly name: string
  readonly family: Family
  readonly limit: 'timeout' | 'wait' | null
  /** Its result is compared as JSON, so it returns no handle. */
  call(handles: unknown, limits: Limits, prepared: unknown): Promise<unknown>
}

/** Returns a row for each of several calls with equal traits. */
export function rowsOf<Db extends Connection, Handles, Filled, Prepared = undefined>(
  family: Family<Db, Handles, Filled>,
  traits: Traits<Handles, Filled, Prepared>,
  calls: Readonly<Record<string, (handles: Handles, limits: Limits, prepared: Prepared) => Promise<unknown>>>
): Row[] {
  return Object.entries(calls).map(([name, call]) => ({ name, family, limit: 'timeout', ...traits, call }))
}
