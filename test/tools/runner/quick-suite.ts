// Chooses the files of `npm test` by what they find for each second: all cheap files, and the strongest of the others.
import type { Durations } from './durations.ts'

/** Seconds of CPU time. About two in five files need no more. */
const cheapSecondsMax = 0.5

/**
 * The files that are worth their time, by directory. Most of them compare random cases with a model. Consensus,
 * network, log and whole nodes come first, because everything else relies on them.
 */
export const strongFiles: readonly string[] = Object.entries({
  backup: 'prepared-location uploader',
  client: 'interleavings released-resources',
  'client/connection': 'seen-state',
  'client/contention': 'failed-commits',
  'client/lock': 'lock-holders',
  'client/txn': 'tentative-read transact-unawaited',
  'client/write': 'resolve',
  collection: 'declarations equal-keys live scans transactions',
  embedded: 'defined-machine embed',
  'embedded/thread': 'port-fetch',
  etcd: 'etcd-api',
  export: 'round-trip',
  network: 'peers ws-net',
  'network/dns': 'host-resolver',
  'network/tls': 'client',
  node: 'interleavings proposals replicator snapshot-with-log',
  offline: 'backup',
  options: 'options',
  protocol: 'client',
  'protocol/kv': 'commands',
  queue: 'equal-ids job-run',
  raft: 'cluster core leases members paper reads',
  'raft/scripts': 'snapshot',
  server: 'early-query http-preconditions node-port released-resources',
  'server/auth': 'logins',
  sim: 'accounts schedules',
  'sim/defined': 'limits',
  state: 'exactly-once session',
  'state/application': 'table-machine',
  'state/kv': 'commands empty-ranges power-cut quotas transaction',
  'state/kv/auth': 'refusals',
  'state/kv/indexes': 'life readers',
  'state/kv/leases': 'lease-machine',
  'storage/leveldb': 'write-ahead-monitor',
  'storage/log': 'corruption durability group-commit level-log',
  'storage/lsm': 'compaction purge',
  'system/guarantees': 'guarantees interfaces',
  undo: 'undo-writes'
}).flatMap(([directory, names]) => names.split(' ').map(name => `test/${directory}/${name}.test.ts`))

/** Whether `npm test` runs this file. A new file counts as cheap until its duration is recorded. */
export function isQuick(file: string, durations: Durations): boolean {
  // Whole applications rest on defined machines, so all their tests run.
  if (strongFiles.includes(file) || file.startsWith('test/machine/')) return true
  // Tests of the whole system may need other programs, or the history of the repository.
  if (file.startsWith('test/system/')) return false
  return (durations.get(file)?.cpuSeconds ?? 0) <= cheapSecondsMax
}
