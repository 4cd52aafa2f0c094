// Counters of a node: plain numbers that the hot path increments and that metrics read on demand.
import { LatencyHistogram } from '../base/latency-histogram.ts'

/** The counters behind the metrics of a node. */
export class Counters {
  turns = 0
  /** Records and bytes proposed here as leader. */
  proposedRecords = 0
  proposedBytes = 0
  blocksCut = 0
  appliedRecords = 0
  forwarded = 0
  readRounds = 0
  reads = 0
  appendsSent = 0
  appendBytesSent = 0
  appendsDropped = 0
  coldReads = 0
  /** Cold reads that failed or returned corrupt blocks. */
  coldFailures = 0
  /** Durable writes of the log, and their total duration in milliseconds. */
  logWrites = 0
  logWriteMs = 0
  /** Durations of these writes, and of applying a batch of committed blocks. */
  readonly logSync = new LatencyHistogram()
  readonly apply = new LatencyHistogram()
  flushes = 0
  /** Times the log was compacted. */
  compactions = 0
  snapshotsTaken = 0
  snapshotBytesSent = 0
  snapshotsInstalled = 0
  /** Bytes of log and state read by the scrubber, and how often corruption was found. */
  scrubbedBytes = 0
  damagesFound = 0
  /** Proposed by this node as a leader. */
  hashRecords = 0
  expiries = 0
  /** Times that the state of this node was found to differ from that of a majority. */
  divergences = 0
  /**
   * Such a state was replaced, and no comparison has confirmed the new one yet. Like the counters, this outlives a run.
   */
  hasUnconfirmedReplacement = false
  elections = 0
  leaderChanges = 0
  /** Timers that fired late by more than a heartbeat: the event loop had stalled. */
  stalls = 0
}
