// The calls that do not keep a promise, and the methods that have no row. table.test.ts checks both lists.

export type PromiseName = 'close' | 'earlier writes' | 'signal' | 'timeout' | 'timeout on a busy link'

interface Exception {
  readonly promise: PromiseName
  readonly rows: readonly string[]
  /** What these rows may do, matched against `circumstance: what has happened`. Any other breach still fails. */
  readonly breach: RegExp
  /** Users rely on the promises, so the manual must state each exception. */
  readonly manual: readonly [page: string, words: string]
}

function methodsOf(receiver: string, names: string): string[] {
  return names.split(' ').map(name => `${receiver}.${name}`)
}

const readsOfQueues = [...methodsOf('queue', 'list dead counts stats schedules groups'), 'group.list', 'group.stats']

export const exceptions: readonly Exception[] = [
  {
    promise: 'close',
    rows: [
      'range.toArray',
      'db.holders',
      'election.leader',
      'db.deleteRange, pages',
      'collection.rewrite',
      'queue.empty',
      'queue.retryAll',
      'group.empty',
      'group.retryAll',
      ...readsOfQueues
    ],
    breach: /: rejects with STOPPED /,
    manual: ['docs/reference/api/client.md', 'It does not wait for these calls of several steps']
  },
  {
    promise: 'timeout on a busy link',
    rows: readsOfQueues,
    breach: /^with slow answers: takes \d+ ms, and returns /,
    manual: ['docs/reference/api/queues.md', 'each request gets the whole `timeout`']
  },
  {
    promise: 'signal',
    rows: ['machine.query'],
    breach: /: rejects with BAD_REQUEST /,
    manual: ['docs/reference/api/defined-machines.md', 'A query takes a `timeout`, but refuses a `signal`']
  },
  {
    promise: 'signal',
    rows: ['machine.watch', 'machine.changes'],
    breach: /^before the call: returns nothing$/,
    manual: ['docs/reference/api/defined-machines.md', 'ends the loop without an error']
  }
]

/** The methods that have no row, by the reason. */
export const exemptions: Readonly<Record<string, readonly string[]>> = {
  'it is synchronous': [
    ...methodsOf('db', 'election namespace semaphore sub txn'),
    ...methodsOf('txn', 'if then else'),
    ...methodsOf('mirror', 'entries get on off'),
    ...methodsOf('queue', 'group work'),
    'index.matching',
    'job.postpone',
    'lock.check',
    'machine.isRefusal'
  ],
  'it is a step of the loop that the row of its handle runs': [
    ...methodsOf('range', 'next return'),
    ...methodsOf('watch', 'next return')
  ],
  'it sends no request, and waits only until its handle has begun': ['db.ready', 'watch.ready'],
  'it ends a handle, and takes no signal': ['db.close', 'mirror.close', 'worker.stop'],
  'it plans or makes a change of the whole cluster, whereas the trials of a row share one cluster': methodsOf(
    'db.cluster',
    'activateVersion addMember compact forceUpgrade plan promote removeMember replaceMember transferLeader'
  )
}
