// The intervals and sizes of the continuous backup, and how they depend on each other. The simulator uses smaller ones.
//
// All waits are multiples of the interval of the head, 4 s:
//
//    2 intervals  <  lease, 10 s  <  silence, 12 s  <  silence after a sign of life, 60 s
//
// - Safety needs only that the silence exceeds the lease. The difference allows for clocks that run at different rates.
// - The lease exceeds two intervals, so that one renewal may hang without effect.
// - A takeover that an operator has ordered by a restore waits for less than the lease, since that cluster serves
//   already.
//
// A platform allows a stop 30 s. An ephemeral voter waits up to 20 s to pass on its vote (`node/run/departure.ts`),
// which leaves 10 s for the last upload. In that time the store repeats a request twice, after 2 s and 6 s
// (`s3-store.ts`).

export interface BackupPace {
  /** Between two uploads of the log. */
  readonly uploadMs: number
  /** Between two signs of life. Each is a request that the bucket charges for, also while the cluster is idle. */
  readonly headMs: number
  /** Between two inventories of the objects, for each page that their listing has. */
  readonly checkMs: number
  /** Between two removals of old objects, unless a full backup or a fault causes one earlier. */
  readonly retentionMs: number
  /** A new full backup follows after this many bytes of log, or as many as the last one had (`logLimitsAfter`). */
  readonly logBytesMin: number
  readonly stateMsMax: number
  /** Size of the parts of a full backup. */
  readonly partBytes: number
  /** How long a node that stops may take for its last upload. */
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

/** In intervals of the head. */
export const intervals = {
  /** From the sending of a head until the end of the lease that it gives. */
  lease: 2.5,
  /** An owner whose head stays the same for this long has stopped. */
  silence: 3,
  /** A cluster that an operator has created to replace the owner has no backup while it waits. */
  silenceIfReplaced: 1.5,
  /**
   * An observer that waits for weeks beside a running owner would otherwise take over during its first short outage.
   */
  silenceOnceSeen: 15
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

/** Returns the waits that are fractions of the main intervals. The comments give their lengths at the usual pace. */
export function shortWaits({ headMs, uploadMs }: BackupPace) {
  return {
    /** How often an ephemeral node checks whether its run has begun, so that it gets its lease early: 63 ms. */
    runPollMs: headMs / 64,
    /** The pause after a failed renewal of the lease: 0.5 s. */
    renewalRetryMs: headMs / 8,
    /** How long a stopping ephemeral node waits for the answer to its previous write of the head: 1 s. */
    pendingHeadMs: headMs / 4,
    /** How often a leader tries to claim a generation while it waits for the previous owner to stop: 0.5 s. */
    claimRetryMs: headMs / 8,
    /** How often an embedded store that owns the backup looks for a request to hand it over: 2 s. */
    handoverPollMs: headMs / 2,
    /** How often a node checks whether it has won or lost the leadership: 0.25 s. */
    rolePollMs: uploadMs / 8,
    /** How often the leader of an empty cluster checks whether it has a first record to upload: 31 ms. */
    firstRecordPollMs: uploadMs / 64,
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
