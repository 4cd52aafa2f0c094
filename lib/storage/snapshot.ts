// A snapshot of a state on its way to another node or into a file: a stream of bytes with its own checksum.
import type { Done, EagerDone } from '../base/env.ts'
import type { Block, LogId } from '../raft/types.ts'

/** A snapshot as a stream of bytes: every read returns the same bytes. */
export interface SnapshotSource {
  /** The last record that the snapshot contains. */
  readonly last: LogId
  /** The sidecar of the same `flush`. */
  readonly sidecar: Uint8Array
  /** Total size in bytes. */
  readonly size: number
  /** CRC-32 of the whole stream. */
  readonly hash: number
  /**
   * Returns `bytesMax` bytes from `offset` on, fewer only at the end. The caller may keep the bytes. One call at a
   * time. Sequential reads are fastest; another offset may need extra disk reads. CORRUPT if a part of the state is
   * corrupt: the snapshot must not be sent, and no further read succeeds.
   */
  read(offset: number, bytesMax: number, done: Done<Uint8Array>): void
  /**
   * For a machine that reads the log: returns what the receiver needs beside the state to use the last blocks. Without
   * this call, the receiver of such a machine's snapshot gets no blocks.
   */
  history?(request: RecentHistoryRequest, done: EagerDone<RecentHistory>): void
  /** Releases the snapshot. A pending read fails. */
  close(): void
}

/** The blocks of the log whose history is to accompany a snapshot. */
export interface RecentHistoryRequest {
  /** The record before the first block. */
  readonly base: LogId
  /** They end with the last record of the snapshot. */
  readonly blocks: readonly Block[]
  readonly bytesMax: number
}

/** The history that accompanies a snapshot. */
export interface RecentHistory {
  /** It covers this many blocks, the last ones. */
  readonly blocks: number
  readonly bytes: Uint8Array
}

/** Receives the bytes of a `SnapshotSource`. After an error only `close` of the machine may be called. */
export interface SnapshotSink {
  /**
   * Writes the next bytes of the stream. The caller waits for `done` before the next call and does not change the bytes
   * until then. CORRUPT if they are not part of a valid snapshot.
   */
  write(bytes: Uint8Array, done: Done): void
  /**
   * Completes the snapshot. When `done` is called without an error, state and sidecar are on stable storage and can be
   * opened. Returns the last record and the sidecar. CORRUPT if the stream is incomplete or differs from its source.
   * `history`: the bytes from `SnapshotSource.history`, if they have come along.
   */
  end(done: Done<{ readonly last: LogId; readonly sidecar: Uint8Array }>, history?: Uint8Array): void
}
