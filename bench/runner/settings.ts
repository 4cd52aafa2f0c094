// What the user has asked of a run. A workload chooses its own value for each setting that is undefined.

export interface StoreSize {
  readonly keys: number
  readonly valueBytes: number
}

export interface Settings extends StoreSize {
  /** The directory of each build of stretto: `stretto`, and `control` if a second one is compared with it. */
  readonly builds: Readonly<Record<string, string>>
  readonly peers: readonly string[]
  /** A cluster that the benchmark has not started, and the prefix to which the run is confined there. */
  readonly running: { readonly endpoints: readonly string[]; readonly prefix: string } | null
  readonly calls: readonly string[]
  readonly rounds: number | undefined
  readonly durationMs: number | undefined
  readonly warmUpMs?: number
  /** The delay between zones, in each direction. */
  readonly delayMs: number
  readonly inFlight: readonly number[] | undefined
  readonly perSecond: number | undefined
  readonly connections: readonly number[] | undefined
  readonly kills: number | undefined
  readonly watchers: number
  readonly latest: boolean
  readonly thread: boolean
  readonly fullLog: boolean
  readonly warmUpCalls: number
  readonly records: number
  readonly fillMsMax: number
  readonly hasBaselines: boolean
}
