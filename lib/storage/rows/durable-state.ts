// The state on disk of a machine that keeps its latest changes in a memtable: how it is opened, flushed, sent as a
// snapshot and closed.
//
// A flush writes a frozen memtable and the sidecar in one atomic batch, so that a crash leaves exactly the state of the
// last flush. The batch is built over several turns, in which further commands change the next memtable.

import { assert } from '../../base/assert.ts'
import type { Done, EagerDone, Env } from '../../base/env.ts'
import { asStrettoError, StrettoError } from '../../base/errors/errors.ts'
import { turnMs } from '../../base/follow-ups.ts'
import { inTurns } from '../../base/in-turns.ts'
import { machineMismatch } from '../../base/machine-mark.ts'
import { type LogId, logOrigin } from '../../raft/types.ts'
import { type FileActivity } from '../file-activity.ts'
import type { RowBatch } from '../lsm/batch.ts'
import type { SnapshotSink, SnapshotSource } from '../snapshot.ts'
import {
  entryBounds,
  readStateHeader,
  type StateHeader,
  type StateOwner,
  stateHeaderKey,
  writeStateHeader
} from './row-format.ts'
import type { RowStore } from './row-store.ts'
import { RowSnapshotSink } from './snapshot-sink.ts'
import { takeSnapshot } from './snapshot-source.ts'

/**
 * Work in one turn, followed by a pause: requests that arrive in the meantime wait only a little longer. The clock is
 * read often, because a single row can list hundreds of changes.
 */
const pace = { turnMs: 0.5, restMs: 2, stepsPerLook: 2 } as const
const offlinePace = { turnMs, stepsPerLook: 16 } as const
/** If turn and pause take this long, the process has little CPU time, and the flush continues without pauses. */
const restedMsMax = 50

/** What has to happen before further rows are added: calls `goOn` when it has. */
export type FlushPause = (goOn: EagerDone) => void

/** The rows of a frozen memtable, and the header that is written with them. */
export interface MemtableRows {
  readonly batch: RowBatch
  /** Adds them to the batch, one or few in each step. */
  readonly rows: Iterator<FlushPause | undefined, void>
  /** The memory that the memtable takes, if a single command can make that much more than its limit. */
  readonly bytes?: number
  /** Read after the last row. */
  readonly header: StateHeader
}

interface DurableStateParts {
  readonly store: RowStore
  readonly env: Env
  /** Size of a memtable. If a second one is full before the first has been flushed, commands wait. */
  readonly memtableBytesMax: number
  /** Size of the memtable that takes the changes. */
  readonly changedBytes: () => number
  /** The machine serves no requests, so a flush need not pause for them. */
  readonly isOffline?: boolean | undefined
}

/** Opens, flushes and snapshots the rows of a state. The key-value store and machines with tables share it. */
export class DurableState {
  readonly #parts: DurableStateParts
  #ended: Error | null = null
  #isFlushing = false
  #isApplyWaiting = false
  /** What waits for the end of the flush. */
  #waiting: (() => void)[] = []

  constructor(parts: DurableStateParts) {
    this.#parts = parts
  }

  /** The reason why the machine has stopped; null while it runs. */
  readonly ended = (): Error | null => this.#ended

  /** Stops what reads or writes the state. The first reason stays. */
  end(reason: Error): void {
    this.#ended ??= reason
  }

  /**
   * Returns the header, null if the state is empty. CORRUPT if it is corrupt or incomplete, BAD_REQUEST if a newer
   * release or a machine of another kind has written it.
   */
  open(own: StateOwner, done: Done<StateHeader | null>): void {
    const { store } = this.#parts
    store.open(error => {
      if (error !== null) return done(error, null)
      let header: StateHeader | null
      try {
        header = headerOf(store, own)
      } catch (error) {
        return done(asStrettoError(error), null)
      }
      done(null, header)
    })
  }

  get isFlushing(): boolean {
    return this.#isFlushing
  }

  get fileActivity(): FileActivity {
    return { progress: this.#parts.store.progress, isAwaited: this.#isApplyWaiting }
  }

  /** Calls `go` at the end of the flush that is in progress, or when the machine is closed. */
  afterFlush(go: () => void): void {
    this.#waiting.push(go)
  }

  /** Runs `apply` immediately, or after the flush if the next memtable is already full. */
  whenMemtableHasSpace(apply: () => void): void {
    const { changedBytes, memtableBytesMax } = this.#parts
    this.#isApplyWaiting = this.#isFlushing && changedBytes() >= memtableBytesMax
    if (this.#isApplyWaiting) this.afterFlush(apply)
    else apply()
  }

  /**
   * One atomic, durable step from the state before the memtable to the state at its header.
   * The machine stops if it fails.
   */
  flush(memtable: MemtableRows, done: Done): void {
    assert(!this.#isFlushing, 'one flush at a time')
    this.#isFlushing = true
    const { store, env, changedBytes, memtableBytesMax, isOffline = false } = this.#parts
    const { batch, rows, bytes = 0 } = memtable
    const flushed = (error: Error | null): void => {
      this.#isFlushing = false
      if (error !== null) this.end(error)
      done(error)
      this.#runWaiting()
    }
    let next: IteratorResult<FlushPause | undefined, void>
    const add = (): boolean => {
      if (this.#ended !== null) return false
      next = rows.next()
      return next.done !== true && next.value === undefined
    }
    const added = (error: Error | null): void => {
      const reason = this.#ended ?? error
      if (reason !== null) return flushed(reason)
      if (next.done !== true) return next.value!(addRows)
      batch.put(stateHeaderKey, writeStateHeader(memtable.header))
      store.write(batch, true, flushed)
    }
    let lastTurn = 0
    let isStarved = false
    const hurries = (): boolean => {
      const now = env.now()
      isStarved ||= now - lastTurn > restedMsMax
      lastTurn = now
      // Soon commands would have to wait for the end of the flush.
      return isStarved || changedBytes() > memtableBytesMax / 2 || bytes > memtableBytesMax
    }
    const addRows = (error: Error | null): void => {
      if (error !== null) return flushed(error)
      lastTurn = env.now()
      inTurns(env, add, added, isOffline ? offlinePace : { ...pace, hurries })
    }
    env.defer(() => addRows(null))
  }

  snapshot(done: Done<SnapshotSource | null>): void {
    const { store, env } = this.#parts
    if (this.#ended !== null) return env.defer(() => done(this.#ended, null))
    const view = store.view()
    env.defer(() => takeSnapshot(view, { env, limits: store.limits, ended: this.ended }, done))
  }

  estimateSnapshotBytes(): number | null {
    try {
      return this.#parts.store.estimateBytes(entryBounds(Buffer.alloc(0), null))
    } catch (error) {
      // A state that cannot be read gives no snapshot either.
      asStrettoError(error)
      return null
    }
  }

  restore(): SnapshotSink {
    const { store, env } = this.#parts
    return new RowSnapshotSink({ store, env, ended: this.ended })
  }

  close(done: Done): void {
    this.end(new StrettoError('STOPPED', 'the machine is closed', { fate: 'unknown' }))
    this.#runWaiting()
    this.#parts.store.close(done)
  }

  #runWaiting(): void {
    this.#isApplyWaiting = false
    for (const go of this.#waiting.splice(0)) go()
  }
}

/** What `StateMachine.open` gives; `header` null: the state is empty. */
export function openedAt(header: StateHeader | null): {
  readonly durable: LogId
  readonly sidecar: Uint8Array | null
} {
  return { durable: header?.applied ?? logOrigin, sidecar: header?.sidecar ?? null }
}

function headerOf(store: RowStore, own: StateOwner): StateHeader | null {
  const row = store.get(stateHeaderKey)
  if (row === undefined) {
    if (store.isEmpty) return null
    throw new StrettoError('CORRUPT', 'the state is incomplete: a snapshot was not restored to its end')
  }
  const header = readStateHeader(row)
  const mismatch = machineMismatch('the state', header, 'this node', own)
  if (mismatch !== null) throw new StrettoError('BAD_REQUEST', mismatch)
  if (header.isApplication === own.isApplication) return header
  const owner = own.isApplication === true ? 'the key-value store' : "an application's own machine"
  throw new StrettoError('BAD_REQUEST', `the state belongs to ${owner}, not to this machine`)
}
