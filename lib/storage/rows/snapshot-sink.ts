// Writes a received snapshot into an empty state, row by row. The header is written last, so that a partial snapshot is
// never taken for a state.
import { assert } from '../../base/assert.ts'
import type { Done, Env } from '../../base/env.ts'
import { asStrettoError, StrettoError } from '../../base/errors/errors.ts'
import { inTurns } from '../../base/in-turns.ts'
import { type LogId, logOrigin } from '../../raft/types.ts'
import { RowBatch } from '../lsm/batch.ts'
import type { SnapshotSink } from '../snapshot.ts'
import { readStateHeader, type StateHeader, stateHeaderKey, writeStateHeader } from './row-format.ts'
import type { RowStore } from './row-store.ts'
import { readSnapshotHistory } from './snapshot-history.ts'
import { StreamReader } from './snapshot-stream.ts'

const nothing = { last: logOrigin, sidecar: new Uint8Array(0) } as const

interface RestoreParts {
  readonly store: RowStore
  readonly env: Env
  /** The reason to abort; null to continue. */
  readonly ended: () => Error | null
}

/** The receiving end of a snapshot of rows. */
export class RowSnapshotSink implements SnapshotSink {
  readonly #parts: RestoreParts
  readonly #reader = new StreamReader()
  #header: { readonly header: StateHeader; readonly row: Uint8Array } | null = null
  #opened = false
  #busy = false
  /** The error of this call and all later ones: the restored state is incomplete. */
  #fault: Error | null = null

  constructor(parts: RestoreParts) {
    this.#parts = parts
  }

  write(bytes: Uint8Array, done: Done): void {
    const { store, env } = this.#parts
    const end = (error: Error | null): void => done(this.#end(error))
    this.#begin(error => {
      if (error !== null) return end(error)
      this.#reader.push(bytes)
      const batch = new RowBatch()
      inTurns(
        env,
        () => this.#takeRow(batch),
        error => {
          if (error !== null) return end(error)
          this.#reader.copyRemainder()
          store.write(batch, false, end)
        }
      )
    })
  }

  end(done: Done<{ readonly last: LogId; readonly sidecar: Uint8Array }>, history?: Uint8Array): void {
    this.#begin(error => {
      const received = this.#header
      if (error !== null || received === null || !this.#reader.ended) {
        return done(this.#end(error ?? new StrettoError('CORRUPT', 'the snapshot is incomplete')), nothing)
      }
      const batch = new RowBatch()
      try {
        batch.put(stateHeaderKey, history === undefined ? received.row : addHistory(batch, received.header, history))
      } catch (error) {
        return done(this.#end(asStrettoError(error)), nothing)
      }
      const { applied, sidecar } = received.header
      this.#parts.store.write(batch, true, error => done(this.#end(error), { last: applied, sidecar }))
    })
  }

  /** Opens the state on the first call. */
  #begin(done: Done): void {
    assert(!this.#busy, 'one call at a time writes a snapshot')
    this.#busy = true
    const { store, env, ended } = this.#parts
    const fault = this.#fault ?? ended()
    if (fault !== null || this.#opened) return env.defer(() => done(fault ?? ended()))
    store.open(error => {
      this.#opened = true
      done(error ?? ended() ?? notEmptyError(store))
    })
  }

  /** Returns the error of the call that ends. */
  #end(error: Error | null): Error | null {
    this.#busy = false
    this.#fault ??= error
    return this.#fault
  }

  /** @throws StrettoError CORRUPT */
  #takeRow(batch: RowBatch): boolean {
    const row = this.#reader.next()
    if (row === null) return false
    const [key, value] = row
    if (this.#header === null) this.#header = { header: readStateHeader(value), row: new Uint8Array(value) }
    else batch.put(key, value)
    return true
  }
}

/** Adds the rows of the history to the batch, and returns the header that makes them readable. */
function addHistory(batch: RowBatch, header: StateHeader, history: Uint8Array): Uint8Array {
  const { compacted, rows } = readSnapshotHistory(history)
  for (const [key, value] of rows) batch.put(key, value)
  return writeStateHeader({ ...header, compacted })
}

function notEmptyError(store: RowStore): StrettoError | null {
  try {
    return !store.isEmpty ? new StrettoError('BAD_REQUEST', 'the state for the snapshot is not empty') : null
  } catch (error) {
    return asStrettoError(error)
  }
}
