// Bugs in the continuous backup: missing records, states that do not fit their log, and clusters that begin
// with the wrong data.
import type { Mutant, Patch } from './mutant.ts'

const leader = 'lib/backup/upload/leader-uploads.ts'
const schedule = 'lib/backup/upload/upload-schedule.ts'
const writer = 'lib/backup/upload/generation-writer.ts'
const claim = 'lib/backup/upload/generation-claim.ts'
const start = 'lib/backup/start/cold-start.ts'
const restore = 'lib/backup/restore/restore-cluster.ts'

/** A bug that one cluster shows while its leaders change. */
function inOneCluster(name: string, ...patches: readonly Patch[]): Mutant {
  return { name, invariant: 'ID7', also: [], patches, by: { scenario: 'backup/backup-restores-each-moment' } }
}

/** A bug that shows when clusters follow each other. */
function acrossClusters(name: string, ...patches: readonly Patch[]): Mutant {
  return { name, invariant: 'ID8', also: [], patches, by: { scenario: 'backup/lost-clusters-keep-their-backup' } }
}

/** A bug that shows when a key changes, or when somebody alters the bucket. */
function inEncryption(name: string, ...patches: readonly Patch[]): Mutant {
  return { name, invariant: 'ID8', also: [], patches, by: { scenario: 'backup/encrypted-backups-refuse-forgeries' } }
}

export const continuousBackups: readonly Mutant[] = [
  inOneCluster('uploads-records-before-they-are-committed', {
    file: leader,
    find: 'await (this.#commitsAfterUpload ? this.#awaitUploadable() : appliedAfterReadIndex(runtime))',
    replace: 'runtime.log.tail.index'
  }),
  inOneCluster(
    'continues-a-copy-behind-a-gap-of-the-log',
    {
      file: writer,
      find: 'if (found === null) return',
      replace: 'if (found === null) return void (this.#sent = { ...sent, index: this.#log.base })'
    },
    { file: writer, find: 'this.#sent === null || this.#sent.index < this.#log.base', replace: 'this.#sent === null' },
    { file: writer, find: 'end !== null && end.index >= this.#log.base', replace: 'end !== null' }
  ),
  inOneCluster('continues-the-copy-of-another-leader-at-its-own-end', {
    file: writer,
    find: 'this.#sent = canContinue ? end : null',
    replace: 'this.#sent = end && { ...end, index: this.runtime.node.applied }'
  }),
  inOneCluster('names-a-backup-by-the-end-of-the-log', {
    file: writer,
    find: 'const { index } = backup.last',
    replace: 'const index = this.runtime.node.applied'
  }),
  inOneCluster('removes-the-log-that-a-kept-backup-needs', {
    file: 'lib/backup/upload/retention.ts',
    find: 'isComplete && time <= now - keepMs &&',
    replace: 'isComplete && time <= now &&'
  }),
  acrossClusters('takes-a-backup-without-its-last-part-for-complete', {
    file: 'lib/backup/objects/object-names.ts',
    find: 'const isComplete = parts.every((name, at) => name === directory + partName(at, at === parts.length - 1))',
    replace: 'const isComplete = parts.length > 0'
  }),
  acrossClusters(
    'begins-empty-after-an-owner-without-a-full-backup',
    {
      file: start,
      find: 'if (owner === undefined) {',
      replace: 'if (owner === undefined || (await listGeneration(store, lineage, owner)).ranges.length === 0) {'
    },
    { file: start, find: 'claimGeneration(store, 1,', replace: 'claimGeneration(store, (owner?.number ?? 0) + 1,' }
  ),
  acrossClusters('takes-a-cut-listing-for-a-complete-one', {
    file: 'lib/backup/stores/s3-store.ts',
    find: "if (!text.trimEnd().endsWith('</ListBucketResult>')) return null",
    replace: ''
  }),
  acrossClusters('takes-the-backup-from-a-running-cluster', {
    file: 'lib/backup/pace.ts',
    find: 'silence: 3,',
    replace: 'silence: 0,'
  }),
  acrossClusters('continues-the-backup-of-an-abandoned-history', {
    file: claim,
    find: 'return highest > (await commitLimit()) || contradicts(runtime, survey)',
    replace: 'return false'
  }),
  acrossClusters('never-checks-the-objects-again', {
    file: schedule,
    find: '!schedule.isTakingInventory && now >= schedule.inventoryAt',
    replace: 'false'
  }),
  acrossClusters('does-not-continue-the-backup-after-a-recovery', {
    file: 'lib/backup/lease/directory-marks.ts',
    find: 'if (!isSuccessor)',
    replace: 'if (true)'
  }),
  acrossClusters('restores-up-to-a-missing-object', {
    file: 'lib/backup/restore/restore-plan.ts',
    find: 'if (highest > index) {',
    replace: 'if (false) {'
  }),
  acrossClusters('dates-a-full-backup-before-its-flush', {
    file: writer,
    find: '...end, time: wallTime(),',
    replace: '...end, time: wallTime() - 1_000,'
  }),
  acrossClusters('restores-a-whole-record-for-a-revision-within-it', {
    file: restore,
    find: 'revision === wanted) return',
    replace: 'revision >= wanted) return'
  }),
  acrossClusters('begins-the-restored-log-in-the-term-of-its-first-block', {
    file: restore,
    find: 'first > last.index ? last.term : term',
    replace: 'term'
  }),
  acrossClusters('uploads-at-a-stop-only-as-leader', {
    file: 'lib/backup/upload/last-upload.ts',
    find: 'if (this.#end < firstCompleteIndex(runtime)) return null',
    replace: "if (runtime.node.raft.status.role !== 'leader') return null"
  }),
  acrossClusters('repeats-revisions-after-a-second-restore', {
    file: restore,
    find: 'revision + steps * revisionOffset',
    replace: 'revision + revisionOffset'
  }),
  acrossClusters(
    'removes-old-objects-only-after-a-full-backup',
    { file: schedule, find: 'retentionAt: 0, faults }', replace: 'faults }' },
    { file: schedule, find: '[{ ...schedule, retentionAt: 0 }]', replace: '[schedule]' },
    { file: schedule, find: 'now + pace.retentionMs', replace: 'Number.POSITIVE_INFINITY' },
    {
      file: schedule,
      find: '  retentionAt: 0,\n  stateAt: 0,',
      replace: '  retentionAt: Number.POSITIVE_INFINITY,\n  stateAt: 0,'
    },
    {
      file: schedule,
      find: 'terms.isEphemeral && !event.hasFailed ? schedule.retentionAt : 0',
      replace: 'event.hasFailed ? schedule.retentionAt : 0'
    }
  ),
  acrossClusters('refuses-members-that-restore-later', {
    file: 'lib/node/run/node-runtime.ts',
    find: 'clusterIdOf(membership) === clusterId',
    replace: 'false'
  }),
  acrossClusters('waits-for-ever-for-the-snapshot-of-a-lost-node', {
    file: start,
    find: 'if (cluster === null) continue',
    replace: 'continue'
  }),
  acrossClusters('elects-a-founder-that-lacks-the-restored-log', {
    file: 'lib/offline/new-cluster.ts',
    find: 'earlier?.membership ?? cluster.membership',
    replace: 'cluster.membership'
  }),
  inEncryption('accepts-plain-objects-beside-a-key', {
    file: 'lib/storage/backup/encryption.ts',
    find: 'keys.find(each =>',
    replace: '[...keys, null].find(each =>'
  }),
  inEncryption('creates-records-of-lineage-in-plain-text', {
    file: 'lib/backup/objects/encrypted-store.ts',
    find: 'store.create(name, encrypt(name, bytes))',
    replace: 'store.create(name, bytes)'
  }),
  inEncryption('leaves-the-records-with-the-earlier-key', {
    file: 'lib/backup/reencrypt.ts',
    find: 'for (const names of groups)',
    replace: 'for (const names of groups.slice(0, 1))'
  })
]
