// Writes the log of a new cluster. It is empty, or has the records that an application's machine must still execute.
import { readU64 } from '../base/bytes.ts'
import type { MachineMark } from '../base/machine-mark.ts'
import type { BootstrappedCluster } from '../network/bootstrap.ts'
import { blockHeaderBytes, cutBlock } from '../protocol/block.ts'
import { writeMembership } from '../protocol/membership.ts'
import { encodeProposal, recordKind, recordOffset } from '../protocol/record.ts'
import { type ChainedLogId, type LogStart, lastIndexOf, type Membership } from '../raft/types.ts'
import { baseFormatOf, writeBase } from '../storage/log/base-record.ts'
import { baseKey, blockBound, blocksEnd } from '../storage/log/block-index.ts'
import { type Level, synced } from '../storage/log/leveldb.ts'
import { type TakeBlocks, writeBlocks } from './rewrite-log.ts'

/** Records of an old log, which the new one begins with. */
export interface EarlierLog {
  /** Where the first block begins: at the end of the state, or before. */
  readonly start: Pick<LogStart, 'index' | 'term' | 'chain' | 'machineVersion'>
  /**
   * The membership of the old cluster at the state. If it is given, a member that receives the state as a snapshot
   * becomes a voter only with the last record, so it cannot be elected without these blocks.
   */
  readonly membership?: Membership
  readonly forEachBatch: (take: TakeBlocks) => Promise<void>
}

/** The time between the last record of the old cluster and the start of the new one. */
interface Pause {
  readonly ms: number
  /** The cluster time of the state. */
  readonly stateTime: number
  /** The state has leases. Those that the pause has used up end before the first read. */
  readonly endsLeases: boolean
}

/**
 * Writes the log and returns its end. The earlier blocks keep their old memberships. The last record has that of the
 * new cluster, which becomes active as soon as a node opens the log. Its time includes the pause.
 */
export async function writeInitialLog(
  level: Level,
  base: LogStart,
  { clusterId, membership, ...mark }: BootstrappedCluster & MachineMark,
  earlier: EarlierLog | null,
  pause: Pause | null = null
): Promise<ChainedLogId> {
  // An interrupted attempt may have left blocks, perhaps of another history.
  const left = await level.keys({ gte: blockBound(0), lt: blocksEnd() }).all()
  const deletions = left.map(key => ({ type: 'del', key }) as const)
  const value = writeBase({ base, clusterId, format: baseFormatOf(mark, 2) })
  await level.batch([...deletions, { type: 'put', key: baseKey(), value }], synced)
  const { index, term, chain } = base
  let tail: ChainedLogId = { index, term, chain }
  if (earlier === null && pause === null) return tail
  let time = pause?.stateTime ?? 0
  await earlier?.forEachBatch(async blocks => {
    await writeBlocks(level, blocks)
    const last = blocks.at(-1)!
    tail = { index: lastIndexOf(last), term: last.term, chain: last.chain }
    time = readU64(last.bytes, blockHeaderBytes + recordOffset.time)
  })
  const proposal =
    earlier === null
      ? encodeProposal(pause?.endsLeases === true ? recordKind.expiry : recordKind.noop, new Uint8Array())
      : encodeProposal(recordKind.membership, writeMembership(membership))
  const last = cutBlock(0, tail.term + 1, tail, time + (pause?.ms ?? 0), [proposal])
  await writeBlocks(level, [last])
  return { index: last.first, term: last.term, chain: last.chain }
}
