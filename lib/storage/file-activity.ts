// What shows whether the files of a state hang.

export interface FileActivity {
  /** A number that rises as their operations complete; null while none is in progress. */
  readonly progress: number | null
  /** Commands cannot be applied before a flush has ended. */
  readonly isAwaited: boolean
}
