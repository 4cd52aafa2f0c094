// The intervals and sizes of the continuous backup, and how they depend on each other. The simulator uses smaller ones.
//
// The cluster that owns a backup rewrites a small object, the head, every 4 s as its heartbeat. Each write gives an
// ephemeral leader a lease, during which no other cluster can take the backup over. Another cluster takes over only
// after a silence, in which the head has not changed. These times are multiples of the heartbeat interval:
//
//    2 intervals  <  lease, 10 s  <  silence, 12 s  <  silence of an owner that was seen running, 60 s
//
// - Safety needs only that the silence exceeds the lease. The difference allows for clocks that run at different rates.
// - The lease exceeds two intervals, so that it survives one renewal that hangs.
// - A cluster that an operator has restored by hand waits for less than the lease. It serves while it waits, so a
//   longer wait would not prevent two clusters from serving together.
//
// Platforms typically kill a process 30 s after asking it to stop. An ephemeral voter waits up to 20 s to pass on its
// vote (`node/run/departure.ts`), which leaves 10 s for the last upload. That is enough to send an unanswered request
// twice more, after 2 s and 6 s (`s3-store.ts`).

export interface BackupPace {
  /** The interval between two uploads of the log. */
  readonly uploadMs: number
  /** The interval between two writes of the head. The bucket charges for each, also while the cluster is idle. */
  readonly headMs: number
  /** The interval at which the leader looks for lost objects. After a listing of n pages, it waits n intervals. */
  readonly checkMs: number
  /** The interval between two removals of old objects. A full backup or a fault can cause an earlier one. */
  readonly retentionMs: number
  /**
   * A new full backup is due when the log since the last one exceeds both this size and the size of that backup.
   * Ephemeral clusters use a quarter of this size (`logLimitsAfter`). A mere restart renews no larger state.
   */
  readonly logBytesMin: number
  /** A new full backup is also due when the last one is this old. */
  readonly stateMsMax: number
  /** Size of the parts of a full backup. */
  readonly partBytes: number
  /** How long a stopping node may take for its last upload. An ephemeral voter gets `finalUploadMs` instead. */
  readonly stopMs: number
}

export const usualPace: BackupPace = {
  uploadMs: 2_000,
  headMs: 4_000,
  checkMs: 60_000,
  retentionMs: 3_600_000,
  logBytesMin: 67_108_864,
  stateMsMax: 86_400_000,
  partBytes: 8_388_608,
  stopMs: 4_000
}

/** The lengths of the lease and of the silences, as multiples of `headMs`. */
export const intervals = {
  /** How long a lease lasts, counted from when the leader has sent the head. */
  lease: 2.5,
  /** An owner whose head stays the same for this long has stopped. */
  silence: 3,
  /**
   * The silence that a cluster restored by an operator waits for. It is short, because that cluster already accepts
   * writes and cannot upload them yet.
   */
  silenceIfReplaced: 1.5,
  /**
   * The silence that an observer waits for once it has seen the owner write. A cluster that waits for weeks beside a
   * running owner must not take over during the owner's first short outage. This does not apply to an ephemeral node
   * that names no other nodes, because it waits only during a deploy, and its visitors would time out.
   */
  silenceOnceSeen: 15,
  /** How long other instances leave a free backup to the one that has asked for it. */
  reservation: 3
}

/**
 * How long an ephemeral voter may take for its last upload. What it does not upload is lost, so it uses all the time
 * that a platform may grant: ECS waits for up to two minutes.
 */
export const finalUploadMs = 120_000

/** Returns the pause after consecutive `faults`. It doubles up to eight times the interval of uploads. */
export function pauseAfterFaults({ uploadMs }: BackupPace, faults: number): number {
  return uploadMs * 2 ** Math.min(faults - 2, 3)
}

/** A restore reads each generation since the last full backup. After this many, the next full backup is overdue. */
export const generationsPerFullBackup = 16

/** Returns the waits that are fractions of the main intervals. The comments give their lengths at the usual pace. */
export function shortWaits({ headMs, uploadMs, stateMsMax }: BackupPace) {
  return {
    /** How often an ephemeral node checks whether its run has begun, so that it gets its lease early: 63 ms. */
    runPollMs: headMs / 64,
    /** The pause after a failed renewal of the lease: 0.5 s. */
    renewalRetryMs: headMs / 8,
    /** How long a leader without a lease waits for a renewal before it begins a second one: 1 s. */
    renewalHedgeMs: headMs / 4,
    /** How long a stopping ephemeral node waits for the answer to its previous write of the head: 1 s. */
    pendingHeadMs: headMs / 4,
    /** How often a leader tries to claim a generation while it waits for the previous owner to stop: 0.5 s. */
    claimRetryMs: headMs / 8,
    /** How often a new cluster checks whether the previous owner has stopped: 1 s. */
    ownerPollMs: headMs / 4,
    /** How often a restoring node reports its progress to the other founders: 2 s. */
    restoreMarkMs: headMs / 2,
    /** How often an embedded store that owns the backup looks for a request to hand it over: 2 s. */
    handoverPollMs: headMs / 2,
    /** How often a node checks whether it has won or lost the leadership: 0.25 s. */
    rolePollMs: uploadMs / 8,
    /** How often the leader of an empty cluster checks whether it has a first record to upload: 31 ms. */
    firstRecordPollMs: uploadMs / 64,
    /** How often a leader checks whether the voters have agreed on the time: 31 ms. */
    clockPollMs: uploadMs / 64,
    /** How long a restored ephemeral cluster may postpone its first full backup: 30 min. */
    firstFullBackupMs: stateMsMax / 48,
    /** The pause between a full backup and the next upload, unless the node is ephemeral: 0.25 s. */
    afterFullBackupMs: uploadMs / 8,
    /** The pause after a failed upload of an ephemeral leader: 1 s. */
    ephemeralRetryMs: uploadMs / 2,
    /** The pause between two attempts of an ephemeral voter at its last upload: 0.5 s. */
    lastUploadRetryMs: uploadMs / 4,
    /** How long the last voter may list the log in search of lost objects before it closes the backup: 0.5 s. */
    lastListingMs: uploadMs / 4
  }
}
