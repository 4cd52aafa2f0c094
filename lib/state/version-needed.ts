// The refusal of a command that needs a higher machine version than the active one.
import { StrettoError } from '../base/errors/errors.ts'

/** What `StateMachine.check` returns for such a command. The client sends it again, unless the node says otherwise. */
export class VersionNeeded extends StrettoError {
  readonly version: number
  /** Names the command for the log, with its user if it has one. */
  readonly call: string
  /** Why the caller may not execute the command in any version; null if it may. */
  readonly denial: StrettoError | null

  constructor(version: number, call: string, denial: StrettoError | null) {
    const text = `it needs machine version ${version}, which comes into force once every voter can run it`
    super('UNAVAILABLE', text, { fate: 'not-applied', retryAfterMs: 50 })
    this.version = version
    this.call = call
    this.denial = denial
  }
}
