// Sizes at which the tree divides its work. The simulator also runs with small ones, so that a few
// rows reach every case.

export const treeLimits = {
  /** At this many runs, reads become slow and the disk holds many replaced rows, so merges come before writes. */
  runsMax: 12,
  /** Size of a base table, about. */
  baseTableBytes: 8_388_608,
  /** Input of one merge of partitions, unless a single one is larger. */
  mergeBytesMax: 16_777_216,
  /** Newer rows of a partition below this size are left to the merges of runs. */
  newerBytesMin: 1_048_576,
  /** The runs take at most a part of the state, or this size if that is more. */
  runsBytesMin: 67_108_864,
  /** Fewer runs than this are not worth a merge. */
  runsMergedMin: 4,
  /**
   * The input size of one merge of runs. No write can begin meanwhile, and the disk needs as much free space.
   * In a large state the size grows with the space allowed for runs, to keep their number low: each range
   * read visits all of them.
   */
  runMergeBytesMin: 167_772_160,
  /** Size of a block, unless a single row is larger. The format allows no more than this. */
  blockBytes: 4_096,
  /** The first read of a cursor; each further one is twice as long, up to the second limit. */
  readBytesMin: 16_384,
  readBytesMax: 262_144,
  /** One read of a check. */
  checkBytesMax: 1_048_576,
  /** What a job writes between two pauses. */
  stepBytes: 262_144,
  /** Unsynced rows are written on their own from this size on. */
  unsyncedBytesMax: 4_194_304,
  /** Memory for blocks that were read, unless a tree is opened with another size. */
  cacheBytesMax: 8_388_608
}

export type TreeLimits = Readonly<typeof treeLimits>
