// The watches of a client connection: start, refusals, full links and end.
import { t } from 'tap'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import { unguarded } from '../../lib/base/process/guard.ts'
import { clientFrameKind } from '../../lib/protocol/client.ts'
import { writeWatch } from '../../lib/protocol/watch.ts'
import { LeaderContactPoll } from '../../lib/server/clients/leader-contact-poll.ts'
import { ClientConnectionWatches, type WatchConnection } from '../../lib/server/clients/watches.ts'
import type { WatchFeed, WatchSink } from '../../lib/state/watch-feed.ts'
import { VirtualTime } from '../helpers/time/virtual-time.ts'

class FakeFeed implements WatchFeed {
  readonly credits = []
  readonly sink: WatchSink
  readonly begun: number[] = []
  readonly calls: string[] = []
  fault: Error | null = null

  constructor(sink: WatchSink) {
    this.sink = sink
  }

  get count(): number {
    return this.begun.length
  }

  begin(number: number, _request: Uint8Array, credit: number): void {
    if (this.fault !== null) throw this.fault
    this.begun.push(number)
    this.calls.push(`begin ${number} with ${credit}`)
  }

  credit(number: number, bytes: number): void {
    this.calls.push(`credit ${number} ${bytes}`)
  }

  end(number: number): void {
    this.calls.push(`end ${number}`)
  }

  drained(): void {
    this.calls.push('drained')
  }

  close(): void {
    this.calls.push('close')
  }
}

class Harness {
  readonly time = new VirtualTime()
  readonly feeds: FakeFeed[] = []
  readonly reads: ((error: Error | null) => void)[] = []
  readonly refused: [number, string][] = []
  readonly sent: Uint8Array[] = []
  readonly node = {
    sinceLeaderContactMs: 0,
    stateAgeMs: 0,
    health: { diskStallMs: 0 },
    raft: { status: { awaitsSnapshot: false, role: 'follower', knownCommit: 5, durable: 5 } },
    read: (_terms: unknown, done: (error: Error | null) => void) => void this.reads.push(done)
  }
  hasRoom = true
  runtime: { node: unknown; machine: unknown } | null = { node: this.node, machine: this.machine() }
  readonly watches: ClientConnectionWatches
  readonly contact: LeaderContactPoll

  /** With `contact`, this is a further connection of the node that owns it. */
  constructor(contact?: LeaderContactPoll) {
    const parts = { env: this.time.env('n1'), runtime: () => this.runtime } as unknown as ConstructorParameters<
      typeof ClientConnectionWatches
    >[0]
    const limits = { watchesMax: 3, outOfTouchMs: 2000, lateStateMs: 10_000, leftBehindMs: 1_000 }
    const link: WatchConnection = {
      login: { caller: null },
      guard: unguarded,
      hasRoom: () => this.hasRoom,
      send: frame => void this.sent.push(frame),
      refuse: (number, error) => void this.refused.push([number, (error as StrettoError).code])
    }
    this.contact = contact ?? new LeaderContactPoll(parts, limits)
    this.watches = new ClientConnectionWatches(parts, limits, link, this.contact)
  }

  machine() {
    return {
      feed: (sink: WatchSink): WatchFeed => {
        const feed = new FakeFeed(sink)
        this.feeds.push(feed)
        return feed
      }
    }
  }

  begin(number: number, fresh = false): void {
    this.watches.begin(writeWatch({ number, fresh, credit: 100, body: new Uint8Array([0x90]) }))
  }
}

t.test('a new watch waits for a read index, a resumed one does not', async t => {
  const harness = new Harness()
  harness.begin(1, true)
  harness.begin(2)
  t.strictSame(harness.feeds[0]!.begun, [2])
  t.ok(harness.watches.credit(1, 50))
  harness.reads[0]!(null)
  t.strictSame(harness.feeds[0]!.calls, ['begin 2 with 100', 'begin 1 with 150'])
  t.equal(harness.feeds.length, 1, 'one feed for the link')
  harness.begin(3, true)
  harness.reads[1]!(new StrettoError('TIMED_OUT', 'no leader'))
  harness.begin(4, true)
  t.ok(harness.watches.end(4), 'ended while it waited')
  harness.reads[2]!(null)
  t.strictSame(harness.feeds[0]!.begun, [2, 1])
  t.strictSame(harness.refused, [[3, 'TIMED_OUT']])
  t.throws(() => harness.begin(1), { code: 'BAD_REQUEST' })
  t.notOk(harness.watches.credit(9, 1))
  t.notOk(harness.watches.end(9))
})

t.test(
  'refused: while the node does not run, without leader contact, above the limit, and by machines without watches',
  async t => {
    const harness = new Harness()
    const { runtime } = harness
    harness.runtime = null
    harness.begin(1)
    harness.runtime = runtime
    harness.node.sinceLeaderContactMs = 2001
    harness.begin(2)
    harness.node.sinceLeaderContactMs = 0
    for (const number of [3, 4, 5, 6]) harness.begin(number)
    t.strictSame(harness.refused, [
      [1, 'UNAVAILABLE'],
      [2, 'UNAVAILABLE'],
      [6, 'TOO_LARGE']
    ])
    const plain = new Harness()
    plain.runtime = { node: plain.node, machine: {} }
    plain.begin(1)
    t.strictSame(plain.refused, [[1, 'BAD_REQUEST']])
  }
)

t.test('a node that hears its leader but applies nothing ends its watches', async t => {
  const harness = new Harness()
  harness.begin(1)
  harness.node.stateAgeMs = 10_000
  harness.time.run(1_000)
  t.strictSame(harness.refused, [])
  harness.node.stateAgeMs = 10_001
  harness.time.run(300)
  t.strictSame(harness.refused, [[1, 'UNAVAILABLE']])
})

t.test('a node that has lost contact with its leader ends its watches', async t => {
  const harness = new Harness()
  harness.begin(1)
  harness.begin(2, true)
  harness.node.sinceLeaderContactMs = 1999
  harness.time.run(1000)
  t.strictSame(harness.refused, [])
  harness.node.sinceLeaderContactMs = 2001
  harness.time.run(300)
  t.strictSame(harness.refused, [
    [1, 'UNAVAILABLE'],
    [2, 'UNAVAILABLE']
  ])
  t.ok(harness.feeds[0]!.calls.includes('end 1'))
  harness.reads[0]!(null)
  t.strictSame(harness.feeds[0]!.begun, [1])
})

t.test('one check serves all connections, and runs only while one has a watch', async t => {
  const first = new Harness()
  const [second, third] = [new Harness(first.contact), new Harness(first.contact)]
  let checks = 0
  Object.defineProperty(first.node.raft.status, 'awaitsSnapshot', { get: () => (checks++, false) })
  const countChecks = (): number => {
    checks = 0
    first.time.run(1_100)
    return checks
  }
  for (const each of [first, second, third]) each.begin(1)
  t.equal(countChecks(), 4)
  first.watches.close()
  second.begin(2)
  second.watches.end(1)
  first.node.sinceLeaderContactMs = 2_001
  t.equal(countChecks(), 1)
  t.strictSame([first.refused, second.refused, third.refused], [[], [[2, 'UNAVAILABLE']], [[1, 'UNAVAILABLE']]])
  second.begin(3)
  second.watches.end(3)
  t.equal(countChecks(), 0)
  second.begin(4)
  t.equal(countChecks(), 1)
})

t.test('a node whose state has to be replaced ends its watches, and begins none', async t => {
  const harness = new Harness()
  harness.begin(1)
  harness.node.raft.status.awaitsSnapshot = true
  harness.begin(2)
  t.strictSame(harness.refused, [[2, 'UNAVAILABLE']])
  harness.time.run(300)
  t.strictSame(harness.refused.slice(1), [[1, 'UNAVAILABLE']])
  harness.node.raft.status.awaitsSnapshot = false
  harness.begin(3)
  t.strictSame(harness.feeds[0]!.begun, [1, 3])
})

t.test('a full link gets no changes until it has room again', async t => {
  const harness = new Harness()
  harness.begin(1)
  const [feed] = harness.feeds as [FakeFeed]
  t.ok(feed.sink.open)
  harness.hasRoom = false
  t.notOk(feed.sink.open)
  harness.hasRoom = true
  harness.watches.drained()
  t.ok(feed.sink.open)
  t.equal(feed.calls.at(-1), 'drained')
  feed.sink.progress(7, [1])
  t.strictSame(
    harness.sent.map(frame => frame[4]),
    [clientFrameKind.progress]
  )
})

t.test('each run of the node has its own feed; closing the link closes it', async t => {
  const harness = new Harness()
  harness.begin(1)
  harness.feeds[0]!.sink.ended(1, new StrettoError('UNAVAILABLE', 'over'))
  t.strictSame(harness.refused, [[1, 'UNAVAILABLE']])
  harness.runtime = { node: harness.node, machine: harness.machine() }
  harness.begin(1)
  t.equal(harness.feeds.length, 2)
  t.equal(harness.feeds[0]!.calls.at(-1), 'close')
  harness.watches.close()
  t.equal(harness.feeds[1]!.calls.at(-1), 'close')
  t.notOk(harness.feeds[1]!.sink.open)
})

t.test('late watches end early only if the own disk stalls while another leader commits without it', async t => {
  const refusals = ({ diskStallMs = 1_001, stateAgeMs = 1_001, role = 'follower', knownCommit = 6 }) => {
    const harness = new Harness()
    harness.begin(1)
    Object.assign(harness.node, { stateAgeMs, health: { diskStallMs } })
    Object.assign(harness.node.raft.status, { role, knownCommit })
    harness.time.run(300)
    return harness.refused
  }
  t.strictSame(refusals({}), [[1, 'UNAVAILABLE']])
  t.strictSame(refusals({ role: 'learner' }), [[1, 'UNAVAILABLE']])
  t.strictSame(refusals({ diskStallMs: 1_000, stateAgeMs: 9_000 }), [], 'the node is only busy')
  t.strictSame(refusals({ stateAgeMs: 1_000 }), [], 'it still applies the changes')
  t.strictSame(refusals({ role: 'leader' }), [], 'there is no other leader')
  t.strictSame(refusals({ knownCommit: 5 }), [], 'nothing commits without it')
})

t.test('a connection has room for all its watches again, however earlier ones have ended', async t => {
  const error = new StrettoError('UNAVAILABLE', 'a fault')
  const loseLeader = ({ node, time }: Harness): void => {
    node.sinceLeaderContactMs = 60_000
    time.run(1_000)
    node.sinceLeaderContactMs = 0
  }
  type Ending = (harness: Harness, number: number) => unknown
  const onceOpen =
    (end: Ending): Ending =>
    (harness, number) => {
      harness.reads.pop()!(null)
      end(harness, number)
    }
  const endings: Readonly<Record<string, Ending>> = {
    'no read index': ({ reads }) => reads.pop()!(error),
    'cancelled while it waits': ({ watches }, number) => watches.end(number),
    'no leader while it waits': loseLeader,
    cancelled: onceOpen(({ watches }, number) => watches.end(number)),
    'no leader': onceOpen(loseLeader),
    'ended by the machine': onceOpen(({ feeds }, number) => feeds[0]!.sink.ended(number, error)),
    'refused by the machine': ({ feeds, reads }) => {
      feeds[0]!.fault = error
      reads.pop()!(null)
      feeds[0]!.fault = null
    }
  }
  for (const [ending, end] of Object.entries(endings)) {
    const harness = new Harness()
    // The first watch creates the feed.
    harness.begin(1)
    harness.watches.end(1)
    for (let number = 2; number < 10; number++) {
      harness.begin(number, true)
      end(harness, number)
    }
    harness.refused.length = 0
    for (const number of [11, 12, 13, 14]) harness.begin(number)
    t.strictSame(harness.refused, [[14, 'TOO_LARGE']], ending)
  }
})
