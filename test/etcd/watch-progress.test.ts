// Several watches on one stream, with a store whose events and errors the test gives: requested progress, long
// responses, lost stores, and the notifications that let a quiet watch resume at another node.
import { t } from 'tap'
import { type ErrorCode, StrettoError } from '../../lib/base/errors/errors.ts'
import type { Batch } from '../../lib/client/watch/watch-options.ts'
import type { Converse } from '../../lib/etcd/endpoint.ts'
import { knownError } from '../../lib/etcd/errors.ts'
import { WatchResumption } from '../../lib/etcd/services/watch-resumption.ts'
import { watchService } from '../../lib/etcd/services/watch-service.ts'
import { SharedEvents } from '../../lib/etcd/store/shared-events.ts'
import { VirtualTime } from '../helpers/time/virtual-time.ts'

const turn = () => new Promise<void>(resolve => setImmediate(resolve))

class FakeWatch {
  readonly #waiting: (Batch<Uint8Array> | StrettoError)[] = []
  #wake = (): void => {}
  readonly #from: number

  constructor(from: number) {
    this.#from = from
  }

  /** The store has nothing more for this watch up to `revision`. */
  progressed(revision: number): void {
    this.push({ revision, changes: [], progress: true })
  }

  ready = async (): Promise<number> => this.#from

  push(next: Batch<Uint8Array> | StrettoError): void {
    this.#waiting.push(next)
    this.#wake()
  }

  /** `sizes`: of the values that this revision has written. */
  changed(revision: number, sizes: readonly number[] = [1]): void {
    const numbers = { createRevision: revision, modRevision: revision, version: 1, leaseId: 0 }
    const changes = sizes.map((size, at) => {
      return { type: 'put', entry: { key: `k${revision}/${at}`, value: new Uint8Array(size), ...numbers } } as never
    })
    this.push({ revision, changes })
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Batch<Uint8Array>> {
    for (;;) {
      while (this.#waiting.length === 0) await new Promise<void>(resolve => (this.#wake = resolve))
      const next = this.#waiting.shift()!
      if (next instanceof StrettoError) throw next
      yield next
    }
  }
}

interface StreamOptions {
  readonly sendMs?: number
  readonly fragment?: boolean
  readonly filters?: readonly string[]
}

/**
 * A stream of watches that have reached the revisions `from`. `sent`: the id and the revision of each response.
 * `outcome`: the error that has ended the call, if any. `turns`: how often the watches have waited for the next turn.
 */
async function open(from: readonly number[], { sendMs = 0, ...options }: StreamOptions = {}) {
  const time = new VirtualTime()
  const turns = { count: 0 }
  const clock = time.env('n1')
  const env = {
    ...clock,
    defer: (wake: () => void): void => {
      turns.count++
      clock.defer(wake)
    }
  }
  const history = { revision: Math.max(...from), compactedRevision: 0, requestedCompaction: 0 }
  const status = { clusterId: '', id: 'n1', term: 1, membership: 'first' as string | null, ...history }
  const resumption = new WatchResumption(() => status)
  resumption.checkMembership()
  const watches: FakeWatch[] = []
  const starts = [...from]
  const watch = () => watches[watches.push(new FakeWatch(starts[watches.length]!)) - 1]
  const node = { env, status: () => status, db: () => ({ watch }) }
  const create = { create_request: { key: 'YQ==', ...options } }
  const requests: object[] = from.map(() => create)
  let wake = (): void => {}
  const incoming = async function* () {
    for (;;) {
      for (const request of requests.splice(0)) yield Buffer.from(JSON.stringify(request))
      await new Promise<void>(resolve => (wake = resolve))
    }
  }
  const sent: [id: number, revision: number][] = []
  const events: number[] = []
  const compactRevisions: number[] = []
  const send = async (text: Uint8Array): Promise<void> => {
    const response = JSON.parse(Buffer.from(text).toString())
    const { header, watch_id: id = 0, created, canceled, events: each = [] } = response
    if (response.compact_revision !== undefined) compactRevisions.push(Number(response.compact_revision))
    for (const { kv } of each) events.push(Number(kv.mod_revision))
    if (created === true && canceled !== true) return
    sent.push([Number(id), Number(header.revision)])
    if (sendMs > 0) await new Promise<void>(resolve => void env.after(sendMs, resolve))
  }
  const { json } = watchService(node as never, { latest: new SharedEvents(), resumption })['Watch/Watch']!
  const served = (json as Converse)(incoming(), send, { timeout: 1_000, signal: new AbortController().signal })
  const outcome: { code: number; message: string }[] = []
  served.catch(({ code, message }) => outcome.push({ code, message }))
  for (let at = 0; at < 5; at++) await turn()
  return {
    node,
    status,
    resumption,
    turns,
    outcome,
    watches,
    sent,
    events,
    compactRevisions,
    /** Creates another watch, which begins after the revision `after` if that is given. */
    create: (after?: number) => {
      if (after !== undefined) starts.push(after)
      requests.push({
        create_request: { ...create.create_request, start_revision: after === undefined ? 0 : after + 1 }
      })
      wake()
    },
    requestProgress: () => {
      requests.push({ progress_request: {} })
      wake()
    },
    /** Lets the stream send what it can, at a later time. */
    advance: async (ms: number) => {
      time.run(ms)
      for (let at = 0; at < 3; at++) {
        await turn()
        time.run(0)
      }
    }
  }
}

t.test('the watches of a stream send what has arrived together in one turn', async t => {
  const { watches, sent, turns, advance } = await open([10, 10, 10])
  for (const revision of [11, 12]) {
    turns.count = 0
    for (const watch of watches) watch.changed(revision)
    await advance(1)
    t.equal(turns.count, 1)
  }
  t.strictSame(
    sent,
    [11, 12].flatMap(revision => [0, 1, 2].map(id => [id, revision]))
  )
})

t.test('progress is not reported behind an event that was sent before', async t => {
  const { watches, sent, requestProgress, advance } = await open([90, 95])
  requestProgress()
  await advance(1)
  watches[0]!.push({ revision: 94, changes: [], progress: true })
  watches[1]!.changed(97)
  await advance(1)
  watches[0]!.changed(96)
  await advance(1)
  t.strictSame(sent, [
    [1, 97],
    [0, 96]
  ])
  watches[0]!.push({ revision: 98, changes: [], progress: true })
  await advance(1)
  t.strictSame(sent.slice(2), [[-1, 97]])
})

t.test('progress is reported while all watches get events all the time, and no event is lost', async t => {
  const { watches, sent, events, requestProgress, advance } = await open([10, 10, 10])
  for (let revision = 11; revision <= 2_010; revision++) {
    if (revision === 20) requestProgress()
    watches[revision % 3]!.changed(revision)
    await advance(1)
  }
  await advance(10)
  const at = sent.findIndex(([id]) => id === -1)
  t.ok(at > 0, 'answered')
  const [, reached] = sent[at]!
  t.ok(sent.slice(0, at).every(([, revision]) => revision <= reached))
  t.ok(sent.slice(at + 1).every(([, revision]) => revision > reached))
  t.ok(reached < 1_100, `after ${reached - 20} ms`)
  t.strictSame(
    events.toSorted((a, b) => a - b),
    Array.from({ length: 2_000 }, (_, index) => index + 11)
  )
})

/**
 * On a new call, clients resume their watches. They give up a watch that is canceled, and all watches after
 * the text "no leader".
 */
const resumable = [{ code: 14, message: 'etcdserver: server stopped' }]

t.test('a watch that is created while the node opens ends the call, so that clients resume it', async t => {
  const { node, sent, outcome, create, requestProgress, advance } = await open([10])
  node.db = () => {
    throw knownError('unavailable', 'no leader')
  }
  create()
  requestProgress()
  await advance(1)
  t.strictSame(outcome, resumable)
  t.strictSame(sent, [], 'neither canceled nor told of progress')
})

for (const code of ['STOPPED', 'UNAUTHENTICATED'] satisfies ErrorCode[]) {
  t.test(`a running watch that the store ends with ${code} ends the call, so that clients resume it`, async t => {
    const { watches, sent, outcome, requestProgress, advance } = await open([10, 5])
    requestProgress()
    await advance(1)
    watches[1]!.push(new StrettoError(code, 'lost'))
    await advance(1)
    t.strictSame(outcome, resumable)
    t.strictSame(sent, [], 'neither canceled nor told of progress')
  })
}

t.test('a watch whose user may not read its keys is canceled alone', async t => {
  const { watches, sent, outcome, advance } = await open([10, 10])
  watches[0]!.push(new StrettoError('PERMISSION_DENIED', 'denied'))
  await advance(1)
  watches[1]!.changed(11)
  await advance(1)
  t.strictSame(sent, [
    [0, 10],
    [1, 11]
  ])
  t.strictSame(outcome, [])
})

t.test('no response of another watch comes between the parts of a long one', async t => {
  const { watches, sent, advance } = await open([10, 10], { fragment: true, sendMs: 5 })
  watches[0]!.changed(11, [800_000, 800_000, 800_000])
  await advance(1)
  watches[1]!.changed(12)
  for (let at = 0; at < 5; at++) await advance(5)
  t.strictSame(sent, [
    [0, 11],
    [0, 11],
    [0, 11],
    [1, 12]
  ])
})

t.test('a quiet watch gets no notification while nothing threatens its history', async t => {
  const { watches, status, sent, advance } = await open([10])
  // The node opens its data again, and a client compacts the history, after which etcd sends nothing either.
  for (const change of [
    { membership: null },
    { membership: 'first' },
    { compactedRevision: 50, requestedCompaction: 50 }
  ]) {
    Object.assign(status, change, { revision: status.revision + 100_000 })
    watches[0]!.progressed(status.revision)
    await advance(3_600_000)
  }
  t.strictSame(sent, [])
})

const threats = {
  'the members change': { membership: 'second' },
  'the node drops the beginning of its log': { compactedRevision: 10, requestedCompaction: 5 }
}

for (const [threat, change] of Object.entries(threats)) {
  t.test(`when ${threat}, each quiet watch is told once how far it has got`, async t => {
    const { watches, status, sent, advance } = await open([10, 10, 10])
    Object.assign(status, change, { revision: 90 })
    watches[0]!.progressed(90)
    watches[1]!.changed(90)
    await advance(1)
    status.revision = 200
    for (const watch of watches) watch.progressed(200)
    await advance(1)
    for (const watch of watches) watch.progressed(300)
    await advance(1)
    t.strictSame(sent, [
      [0, 90],
      [1, 90],
      [2, 200]
    ])
  })
}

t.test('a watch that resumes here from before a change of the members is notified, and a later one is not', async t => {
  const { watches, status, resumption, sent, create, advance } = await open([10])
  Object.assign(status, { membership: 'second', revision: 90 })
  resumption.checkMembership()
  status.revision = 200
  for (const from of [89, 90]) {
    create(from)
    await advance(1)
    watches.at(-1)!.progressed(200)
    await advance(1)
  }
  t.strictSame(sent, [[1, 200]])
})

t.test('a stopping node tells each watch the revision that it has reached, unless it knows that already', async t => {
  const { watches, status, resumption, sent, advance } = await open([10, 10, 10, 10])
  status.revision = 100
  watches[0]!.progressed(90)
  watches[1]!.progressed(40)
  watches[2]!.changed(50)
  await advance(1)
  resumption.stop()
  t.strictSame(sent, [
    [2, 50],
    [0, 90],
    [1, 40]
  ])
})

t.test('a watch that filters out all events is notified like a quiet one', async t => {
  const { watches, status, sent, advance } = await open([10], { filters: ['NOPUT', 'NODELETE'] })
  Object.assign(status, { membership: 'second', revision: 90 })
  watches[0]!.changed(90)
  await advance(1)
  t.strictSame(sent, [[0, 90]])
})

t.test('a watch that is to begin in the future is not told an earlier revision', async t => {
  const { status, resumption, sent, create, advance } = await open([10])
  create(499)
  await advance(1)
  status.revision = 90
  resumption.stop()
  t.strictSame(sent, [])
})

t.test('a slow watch is told no revision before it has the events up to it, and none behind them', async t => {
  const { watches, status, resumption, sent, advance } = await open([10], { sendMs: 100 })
  watches[0]!.changed(20)
  await advance(1)
  watches[0]!.changed(30)
  watches[0]!.progressed(90)
  Object.assign(status, { membership: 'second', revision: 90 })
  await advance(1)
  t.strictSame(sent, [[0, 20]])
  await advance(100)
  resumption.stop()
  t.strictSame(sent.slice(1), [[0, 30]])
  await advance(100)
  t.strictSame(sent.slice(2), [[0, 90]])
})

t.test(
  'a watch from the revision at which a node has dropped its history is refused, since deletions are lost',
  async t => {
    const { watches, status, compactRevisions, create, advance } = await open([90])
    Object.assign(status, { compactedRevision: 50, requestedCompaction: 20 })
    create(49)
    await advance(1)
    watches[1]!.push(new StrettoError('COMPACTED', 'compacted'))
    await advance(1)
    t.strictSame(compactRevisions, [51])
  }
)

t.test('a watch from a requested compaction is refused once the log has lost the changes of that revision', async t => {
  const { node, watches, status, compactRevisions, create, advance } = await open([90])
  const compacted = new StrettoError('COMPACTED', 'compacted')
  Object.assign(status, { compactedRevision: 50, requestedCompaction: 50, hasCompactedChanges: false })
  Object.assign(node, { compactedEvents: () => Promise.reject(compacted) })
  create(49)
  await advance(1)
  watches[1]!.push(compacted)
  await advance(1)
  t.strictSame(compactRevisions, [51])
})
