// The cells that fail because the client has a bug. They are no exceptions: a listed cell that passes fails its test.
import type { PromiseName } from './exceptions.ts'

interface KnownFailure {
  readonly promise: PromiseName
  readonly rows: readonly string[]
  readonly circumstances: readonly string[]
}

const knownFailures: readonly KnownFailure[] = [
  // `close` does not know of a call of a queue that still waits for earlier writes, or for the clock of the cluster.
  {
    promise: 'close',
    rows: [
      'queue.schedule',
      'queue.schedule, unchanged',
      'queue.unschedule',
      'queue.runNow',
      'queue.remove',
      'queue.remove, absent',
      'queue.retry'
    ],
    circumstances: [
      'in the same tick',
      'behind a write',
      'behind a write that is sent',
      'in an embedded node',
      'on a new client'
    ]
  },
  {
    promise: 'close',
    rows: ['queue.add, replace'],
    circumstances: ['in the same tick', 'behind a write', 'in an embedded node', 'on a new client']
  },
  { promise: 'close', rows: ['db.transact, job'], circumstances: ['on a new client'] },
  // A range that is called while all slots are blocked loses its timeout.
  {
    promise: 'timeout on a busy link',
    rows: [
      'db.range',
      'range.toArray',
      'db.page',
      'db.transact, range',
      'db.deleteRange, pages',
      'db.deleteRange, not nested',
      'db.holders',
      'election.leader',
      'collection.rewrite'
    ],
    circumstances: ['beside a rush of ranges']
  }
]

/** Drops the breaches of the listed cells of a row, and adds one for each listed cell that has none. */
export function withoutKnownFailures(promise: PromiseName, row: string, breaches: readonly string[]): string[] {
  const listed = knownFailures
    .filter(known => known.promise === promise && known.rows.includes(row))
    .flatMap(({ circumstances }) => circumstances)
  const failing = breaches.map(breach => breach.slice(0, breach.indexOf(':')))
  return [
    ...breaches.filter((_, at) => !listed.includes(failing[at]!)),
    ...listed.filter(name => !failing.includes(name)).map(name => `${name}: passes, but is listed as a known failure`)
  ]
}
