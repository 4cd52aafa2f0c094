// The records of a continuous backup come back as they were stored, with each combination of optional fields.
import { t } from 'tap'
import { readWait, waitMark } from '../../lib/backup/lease/directory-marks.ts'
import type { PendingSilence } from '../../lib/backup/lease/owner-watch.ts'
import {
  type BackupHead,
  claimGeneration,
  type GenerationRecord,
  openDispute,
  type Restorable,
  type RestoreMark,
  readBackupHead,
  readRestoreMark,
  writeBackupHead,
  writeRestoreMark
} from '../../lib/backup/objects/lineage.ts'
import type { ObjectStore } from '../../lib/backup/stores/object-store.ts'
import { markOf } from '../../lib/base/machine-mark.ts'
import type { Directory } from '../../lib/storage/log/directory.ts'
import { combinations, offAndOn, testRoundTrips } from '../helpers/round-trips.ts'

const cluster = 'c1'.repeat(16)

function emptyStore(): ObjectStore {
  const objects = new Map<string, Uint8Array>()
  const store: Pick<ObjectStore, 'get' | 'put' | 'create'> = {
    get: async name => objects.get(name) ?? null,
    put: async (name, bytes) => void objects.set(name, bytes),
    create: async (name, bytes) => !objects.has(name) && objects.set(name, bytes).has(name)
  }
  return store as ObjectStore
}

const generations = combinations<GenerationRecord>({
  cluster: [cluster],
  parent: [null, { cluster: 'c2'.repeat(16), generation: 1, index: 3 }],
  revision: [0, 4],
  time: [5],
  founders: [undefined, 'founders'],
  isEphemeral: [undefined, true],
  isEnd: [undefined, true],
  machineVersion: [undefined, 6],
  isDefinedMachine: [undefined, true]
})
testRoundTrips(t, 'a generation', generations, each => claimGeneration(emptyStore(), 2, each), {
  number: 2,
  record: 'complete',
  hasFirstLayout: false
})

const [first, ...others] = combinations<Restorable>({ index: [7], chain: [null, 0, 8], time: [9], stateIndex: [0, 3] })
const heads = combinations<BackupHead>({
  nonce: [0, 1],
  isClosed: offAndOn,
  revision: [4],
  promised: [0, 10],
  restorable: [null, first!, ...others],
  secrets: [undefined, [], ['a', 'b']],
  addresses: [undefined, [], ['a:7000', 'b:7000']],
  disputedUntil: [undefined, 11, openDispute],
  machineVersion: [undefined, 6],
  isDefinedMachine: [undefined, true]
})
testRoundTrips(t, 'a head', heads, async each => {
  const [store, generation] = [emptyStore(), { cluster, number: 2, ...markOf(each) }]
  // The kind of the machine is that of the generation, and is stored as the number of the format.
  await writeBackupHead(store, generation, { ...each, isDefinedMachine: undefined })
  return { ...(await readBackupHead(store, generation)), format: undefined }
})

const waits = combinations<PendingSilence>({ checksum: [0, 0xffff_ffff], leftMs: [0, 60_000] })
testRoundTrips(t, 'the mark of a wait after a move', waits, each => {
  const directory: Pick<Directory, 'list'> = { list: done => done(null, ['log', waitMark(cluster, each, 5)]) }
  return readWait(directory as Directory, 5, 4_000)
})

const marks = combinations<RestoreMark>({
  cluster: [cluster],
  node: ['a'],
  nonce: [0, 1],
  percent: [0, 50],
  isComplete: offAndOn
})
testRoundTrips(t, 'the mark of a restore', marks, async each => {
  const store = emptyStore()
  await writeRestoreMark(store, each)
  return { ...(await readRestoreMark(store)), format: undefined }
})
