// The servers of a store that the benchmark has started itself. It observes and kills no others.

export interface Servers {
  /** The addresses for a client in a zone of its own. */
  readonly endpoints: readonly string[]
  /** @throws if a server has ended, because the others would go on and seem faster than they are */
  readonly pids: readonly number[]
  /** How long the callers must run to measure a failover. */
  readonly failoverTurnMs: number
  /** Waits for a leader, and returns its position in `endpoints`. */
  findLeader(): Promise<number>
  /** Sends SIGKILL, and waits until the process has ended. */
  kill(index: number): Promise<void>
  /** Sends SIGSTOP. */
  freeze(index: number): void
  /** Starts a killed server with its data, and waits until it has caught up. */
  recover(index: number): Promise<void>
}
