// The records of the log, the metadata and the headers of states and backups, with each combination of optional fields.
import { t } from 'tap'
import { readMembership, writeMembership } from '../../lib/protocol/membership.ts'
import { type RecentLog, readRecentLog, writeRecentLog } from '../../lib/protocol/recent-log.ts'
import { type HardState, type LogStart, type Member, type Membership, memberKey } from '../../lib/raft/types.ts'
import { type BackupHeader, readBackupHeader, writeBackupHeader } from '../../lib/storage/backup/backup-format.ts'
import { type BaseRecord, definedMachineFormat, readBase, writeBase } from '../../lib/storage/log/base-record.ts'
import { type Metadata, readMetadata, slotBytesMax, writeMetadata } from '../../lib/storage/log/metadata/format.ts'
import { readStateHeader, type StateHeader, writeStateHeader } from '../../lib/storage/rows/row-format.ts'
import { combinations, testRoundTrips } from '../helpers/round-trips.ts'

const incarnation = '0123456789abcdef'
const clusterId = 'c1'.repeat(16)
const last = { index: 2 ** 40, term: 3, chain: 0xffff_fffe }
const [a, b] = [memberKey('a', incarnation), memberKey('b', incarnation)]

const membersNamed = (id: string): Member[] =>
  combinations<Member>({
    key: [memberKey(id, incarnation)],
    id: [id],
    incarnation: [incarnation],
    address: [`${id}:7000`],
    staysLearner: [undefined, true],
    isRetired: [undefined, true]
  })

const memberships = combinations<Membership>({
  voters: [[a]],
  outgoing: [null, [a, b]],
  learners: [[], [b]],
  members: membersNamed('a').flatMap(first => membersNamed('b').map(second => [first, second])),
  wantedVoters: [undefined, 0, 3],
  removed: [undefined, [memberKey('c', incarnation)]]
})
const sparseAndFull = [memberships[0]!, memberships.at(-1)!]

testRoundTrips(t, 'a membership', memberships, each => readMembership(writeMembership(each)))

const bases = combinations<BaseRecord>({
  base: combinations<LogStart>({
    index: [0, last.index],
    term: [last.term],
    chain: [last.chain],
    membership: sparseAndFull,
    machineVersion: [6],
    state: [7]
  }),
  clusterId: [clusterId],
  format: [1, 2, definedMachineFormat]
})
testRoundTrips(t, 'the base of the log', bases, each => readBase(writeBase(each)))

// A node stores the kind of its machine only once it belongs to a cluster.
const metadata = combinations<Metadata>({
  id: ['a'],
  incarnation: [incarnation],
  clusterId: [null, clusterId],
  bootNumber: [5],
  hardState: combinations<HardState>({ term: [0, 4], vote: [null, b] }),
  acknowledged: [last],
  startIds: [[], [11, 12]],
  peerStarts: [[], [{ incarnation, boot: 13, startId: 14 }]],
  leaseMs: [0, 900],
  isDefinedMachine: [undefined, true]
}).filter(each => each.clusterId !== null || !each.isDefinedMachine)
testRoundTrips(
  t,
  'the metadata',
  metadata.map((metadata, sequence) => ({ metadata, sequence })),
  ({ metadata, sequence }) => {
    const slot = new Uint8Array(slotBytesMax).fill(0xff)
    writeMetadata(slot, metadata, sequence)
    return readMetadata(slot)
  }
)

const stateHeaders = combinations<StateHeader>({
  revision: [9],
  compacted: [0, 8],
  applied: [{ index: last.index, term: last.term }],
  sidecar: [new Uint8Array(0), Uint8Array.of(1, 2)],
  isApplication: [undefined, true],
  isDefinedMachine: [undefined, true],
  hasRowHistory: [undefined, true]
}).filter(each => (each.isApplication || !each.isDefinedMachine) && (each.isDefinedMachine || !each.hasRowHistory))
testRoundTrips(t, 'the header of a state or a snapshot', stateHeaders, each => readStateHeader(writeStateHeader(each)))

const recentLogs = combinations<RecentLog>({
  base: [last],
  membership: sparseAndFull,
  blocks: [[]],
  history: [null, new Uint8Array(0), Uint8Array.of(1)]
})
testRoundTrips(t, 'what follows the state in a snapshot', recentLogs, each => readRecentLog(writeRecentLog(each), last))

const backupHeaders = combinations<BackupHeader>({
  clusterId: [clusterId],
  last: [{ index: last.index, term: last.term }],
  membership: sparseAndFull,
  machineVersion: [6],
  size: [2 ** 33],
  hash: [0xffff_fffd],
  madeAt: [1_900_000_000_000]
})
testRoundTrips(t, 'the header of a backup', backupHeaders, each => readBackupHeader(writeBackupHeader(each)))
