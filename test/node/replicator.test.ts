// Replication to one peer: pipelining, lost messages, and blocks that are read from disk.
import { t } from 'tap'
import { Counters } from '../../lib/node/counters.ts'
import type { NodeLimits } from '../../lib/node/limits.ts'
import { Replicator } from '../../lib/node/replication/replicator.ts'
import { type Append, appendBlocksMax, type Envelope } from '../../lib/raft/message.ts'
import { type Block, type Index, lastIndexOf } from '../../lib/raft/types.ts'
import { ClusterTime } from '../../lib/state/cluster-time.ts'
import { FakeLog, noopBlocks, quickLimits } from '../helpers/node/fake-node-parts.ts'
import { keyOf } from '../helpers/raft/raft-cluster.ts'
import { SingleCore } from '../helpers/raft/single-core.ts'

const peer = keyOf(2)
const kibibyte = 1_024

/** A leader of three with a log of its own, whose second member is fed. */
class Harness {
  readonly solo = new SingleCore({ count: 3 })
  readonly log = new FakeLog()
  readonly counters = new Counters()
  readonly sent: Append[] = []
  readonly replicator: Replicator
  takes = true
  wakes = 0
  readonly corruption: string[] = []

  constructor(limits: Partial<NodeLimits> = {}) {
    const { solo, log, counters } = this
    solo.lead()
    const clusterTime = new ClusterTime()
    clusterTime.lead(0, 77)
    const send = (envelope: Envelope): boolean => {
      if (this.takes) this.sent.push(envelope.message as Append)
      return this.takes
    }
    const parts = { raft: solo.core, log, clusterTime, counters, send, limits: { ...quickLimits, ...limits } }
    this.replicator = new Replicator(peer, {
      ...parts,
      scheduleTurn: () => this.wakes++,
      logReadFailed: error => this.corruption.push(error.message)
    })
    this.propose(1, 0)
  }

  /** Proposes blocks of one record of so many bytes each. */
  propose(blocks: number, bytes: number): readonly Block[] {
    const { solo, log } = this
    const { term } = solo.core.status
    const cut = noopBlocks(log.tail, term, Array<number>(blocks).fill(1), bytes)
    for (const block of cut) solo.step({ kind: 'propose', block })
    log.blocks.push(...cut)
    return cut
  }

  /** What the peer is sent now. */
  feed(): Append[] {
    const before = this.sent.length
    if (!this.replicator.sendPending(this.solo.now)) this.solo.step({ kind: 'unreachable', peer })
    return this.sent.slice(before)
  }

  /** The peer has all up to `match`. */
  acknowledge(match: Index): void {
    this.solo.reply(2, match)
  }

  /** The peer has answered its first probe and is fed from then on. */
  met(): this {
    this.feed()
    this.acknowledge(0)
    this.feed()
    this.acknowledge(1)
    return this
  }
}

function lasts(appends: readonly Append[]): Index[] {
  return appends.flatMap(({ blocks }) => blocks.map(lastIndexOf))
}

t.test('a peer that is not replicated to gets nothing, and a probe has no blocks', async t => {
  const harness = new Harness()
  const probe = harness.feed()
  t.match(probe, [{ kind: 'append', prev: { index: 0 }, blocks: [], time: 77 }])
  t.same(harness.feed(), [], 'one probe for each heartbeat')
  harness.acknowledge(0)
  t.same(lasts(harness.feed()), [1])
  t.same(harness.feed(), [], 'it is on its way')
})

t.test('appends are pipelined up to a limit of bytes, and continue with each acknowledgement', async t => {
  const harness = new Harness({ inFlightBytesMax: 4 * kibibyte, appendBytesMax: 2 * kibibyte }).met()
  const blocks = harness.propose(20, kibibyte)
  const first = harness.feed()
  t.ok(first.length > 1, 'without waiting for an answer')
  for (const { blocks } of first) t.ok(blocks.length === 1, 'two blocks of a kibibyte and their heads are too much')
  t.ok(harness.replicator.inFlightBytes >= 4 * kibibyte)
  t.ok(harness.replicator.inFlightBytes < 6 * kibibyte, 'the limit is passed by less than one append')
  t.same(harness.feed(), [])
  let last = lasts(first).at(-1)!
  while (last < lastIndexOf(blocks.at(-1)!)) {
    harness.acknowledge(last)
    const more = lasts(harness.feed())
    t.equal(more[0], last + 1, 'from where it was, without a gap')
    last = more.at(-1)!
  }
  harness.acknowledge(last)
  harness.feed()
  t.equal(harness.replicator.inFlightBytes, 0)
  t.same(
    lasts(harness.sent),
    Array.from({ length: 21 }, (_, at) => at + 1),
    'each block once'
  )
  const bytes = harness.log.blocks.reduce((sum, block) => sum + block.bytes.length, 0)
  t.equal(harness.counters.appendBytesSent, bytes)
})

t.test('heartbeats are sent also at that limit', async t => {
  const harness = new Harness({ inFlightBytesMax: kibibyte, appendBytesMax: kibibyte }).met()
  harness.propose(3, 2 * kibibyte)
  t.same(lasts(harness.feed()), [2])
  harness.solo.now += 100
  t.match(harness.feed(), [{ blocks: [], prev: { index: 2 } }])
})

t.test('lost appends are sent again, also at that limit', async t => {
  const harness = new Harness({ inFlightBytesMax: 2 * kibibyte, appendBytesMax: kibibyte }).met()
  harness.propose(6, kibibyte)
  t.same(lasts(harness.feed()), [2, 3])
  // The first of them is lost. The peer refuses the second, and says in the same answer what it holds.
  harness.solo.reply(2, 1, { reject: { index: 2, hint: { term: 1, index: 1 } } })
  t.equal(harness.solo.core.status.mode(peer), 'replicate')
  t.same(lasts(harness.feed()), [2, 3], 'the bytes that were lost are on their way no longer')
  harness.acknowledge(3)
  t.same(lasts(harness.feed()), [4, 5])
})

t.test('a refused message makes the core probe again', async t => {
  const harness = new Harness({ inFlightBytesMax: 2 * kibibyte, appendBytesMax: kibibyte }).met()
  harness.propose(4, kibibyte)
  t.same(lasts(harness.feed()), [2, 3])
  harness.acknowledge(2)
  harness.takes = false
  t.same(harness.feed(), [])
  t.equal(harness.counters.appendsDropped, 1)
  t.equal(harness.solo.core.status.mode(peer), 'probe')
  harness.takes = true
  t.match(harness.feed(), [{ blocks: [], prev: { index: 2 } }], 'it probes at once, at the last acknowledged entry')
  t.equal(harness.replicator.inFlightBytes, 0)
  harness.acknowledge(2)
  t.same(lasts(harness.feed()), [3, 4])
})

t.test('an unreachable peer is tried at heartbeats, not in a loop', async t => {
  const harness = new Harness().met()
  harness.propose(1, 10)
  harness.takes = false
  for (let turn = 0; turn < 10; turn++) harness.feed()
  t.ok(harness.counters.appendsDropped <= 2, 'one append, one probe')
  harness.solo.now += 100
  for (let turn = 0; turn < 10; turn++) harness.feed()
  t.ok(harness.counters.appendsDropped <= 3)
})

t.test('blocks that are not in memory are read from disk, one read at a time', async t => {
  const harness = new Harness().met()
  harness.propose(5, 100)
  harness.log.hotFrom = 100
  t.same(harness.feed(), [])
  t.same(harness.feed(), [])
  t.same([harness.log.coldReads.length, harness.counters.coldReads, harness.wakes], [1, 1, 0])
  harness.log.coldReads[0]!.done(null, harness.log.from(2).slice(0, 3))
  t.equal(harness.wakes, 1, 'the node takes a turn')
  t.same(lasts(harness.feed()), [2, 3, 4])
  t.equal(harness.log.coldReads.length, 2, 'and the next ones are read')
  t.equal(harness.log.coldReads[1]!.from, 5)
  harness.log.hotFrom = 0
  t.same(lasts(harness.feed()), [5, 6], 'memory is preferred')
  harness.log.coldReads[1]!.done(null, harness.log.from(5))
  t.same(harness.feed(), [], 'blocks from the late read are not sent again')
})

t.test('an append has no more blocks than its receiver accepts', async t => {
  const counts = (appends: readonly Append[]): number[] => appends.map(({ blocks }) => blocks.length)
  const harness = new Harness({
    appendBytesMax: 16 * kibibyte * kibibyte,
    inFlightBytesMax: 64 * kibibyte * kibibyte
  }).met()
  harness.propose(2 * appendBlocksMax + 5, 0)
  t.same(counts(harness.feed()), [appendBlocksMax, appendBlocksMax, 5], 'from memory')
  const late = new Harness({
    appendBytesMax: 16 * kibibyte * kibibyte,
    inFlightBytesMax: 64 * kibibyte * kibibyte
  }).met()
  late.propose(appendBlocksMax + 5, 0)
  late.log.hotFrom = 10_000
  late.feed()
  late.log.coldReads[0]!.done(null, late.log.from(2))
  const appends = late.feed()
  t.same(counts(appends), [appendBlocksMax, 5], 'from one reading of the disk')
  t.equal(appends[1]!.prev.index, appendBlocksMax + 1)
  t.equal(late.log.coldReads.length, 1)
})

t.test('blocks read before a truncation, or in another term, are discarded', async t => {
  for (const change of ['cut', 'term'] as const) {
    for (const answered of ['before', 'after'] as const) {
      const harness = new Harness().met()
      harness.propose(3, 100)
      harness.log.hotFrom = 100
      harness.feed()
      const [read] = harness.log.coldReads
      const old = harness.log.from(2)
      if (change === 'cut') harness.log.truncations++
      else leadAgain(harness)
      if (answered === 'before') read!.done(null, old)
      t.same(lasts(harness.feed()), [], `${change}: what came before the next look`)
      if (answered === 'after') read!.done(null, old)
      t.same(lasts(harness.feed()), [], `${change}: what came after it`)
      t.same(
        harness.log.coldReads.map(({ from }) => from),
        [2, 2],
        'it is read again'
      )
      harness.log.coldReads[1]!.done(null, harness.log.from(2))
      t.same(lasts(harness.feed()), [2, 3, 4])
    }
  }
})

/** Another leads for a moment; then this node leads a later term, and its peer still lacks what it lacked. */
function leadAgain(harness: Harness): void {
  const term = harness.solo.core.status.term + 1
  harness.solo.receive(3, term, { kind: 'append-reply', match: 0, reject: null, round: 0, leaseMs: 0 })
  harness.solo.lead()
  harness.feed()
  harness.solo.reply(2, 1, { reject: { index: harness.log.tail.index, hint: { term: 1, index: 1 } } })
}

t.test('a read without a result is repeated in a later turn', async t => {
  const harness = new Harness().met()
  harness.propose(2, 100)
  harness.log.hotFrom = 100
  harness.feed()
  harness.log.coldReads[0]!.done(null, null)
  t.equal(harness.wakes, 0)
  harness.feed()
  t.equal(harness.log.coldReads.length, 2)
  harness.log.coldReads[1]!.done(null, harness.log.from(2))
  t.same(lasts(harness.feed()), [2, 3])
  t.same(harness.corruption, [])
})

t.test('a failed read is reported and repeated after a second', async t => {
  const harness = new Harness().met()
  harness.propose(2, 100)
  harness.log.hotFrom = 100
  harness.feed()
  harness.log.coldReads[0]!.done(new Error('corrupt'), null)
  t.same(harness.corruption, ['corrupt'])
  harness.feed()
  harness.solo.now += 999
  harness.feed()
  t.equal(harness.log.coldReads.length, 1)
  harness.solo.now += 1
  harness.feed()
  harness.log.coldReads[1]!.done(null, harness.log.from(2))
  t.same(lasts(harness.feed()), [2, 3])
})
