// Log compaction: above a size, only below the flushed state, and not past followers that still need entries.
import fc from 'fast-check'
import { t } from 'tap'
import type { Done } from '../../lib/base/env.ts'
import { LogCompaction } from '../../lib/node/apply/log-compaction.ts'
import { Counters } from '../../lib/node/counters.ts'
import { NodeRun } from '../../lib/node/node-run.ts'
import { type Index, type LogId, lastIndexOf, type MemberKey } from '../../lib/raft/types.ts'
import type { ReplicatedMachine } from '../../lib/state/replicated-machine.ts'
import { initialLogStart } from '../../lib/storage/log/create-log.ts'
import { InMemoryLog, LogImage } from '../helpers/log/in-memory-log.ts'
import { bootstrapResult, persist } from '../helpers/log/log-blocks.ts'
import { FakeRaft, noopBlocks, quickLimits } from '../helpers/node/fake-node-parts.ts'
import { keyOf, membershipOf } from '../helpers/raft/raft-cluster.ts'
import { VirtualTime } from '../helpers/time/virtual-time.ts'

const peer = keyOf(2)
const blockBytes = 1064
const logBytesMax = 20 * blockBytes

/** A leader with a log of blocks of about a kibibyte. */
class Harness {
  readonly time = new VirtualTime()
  readonly raft = new FakeRaft()
  readonly counters = new Counters()
  readonly log = new InMemoryLog({
    image: new LogImage(initialLogStart(bootstrapResult)),
    env: this.time.env('n1'),
    delayMs: () => 1
  })
  readonly run = new NodeRun()
  applied: LogId = { term: 0, index: 0 }
  readonly told: LogId[] = []
  readonly machineTold: Index[] = []
  /** What the machine was asked for before that, and what it says. */
  readonly left: Index[] = []
  unreadable: Error | null = null
  released: Index = 0
  readonly failures: Error[] = []
  readonly limits = { ...quickLimits, logBytesMax }
  readonly compaction: LogCompaction
  pin = Number.POSITIVE_INFINITY
  match: Index = 0
  backedUpTo: Index = 0

  constructor() {
    let opened = false
    this.log.open(() => (opened = true))
    this.time.until(() => opened)
    const { status } = this.raft
    status.peers = [peer]
    status.match = (key: MemberKey) => (key === peer ? this.match : 0)
    const released = (): Index => this.released
    const applied = (): LogId => this.applied
    const machine = {
      version: 1,
      get applied() {
        return applied()
      },
      inner: {
        get released() {
          return released()
        },
        prepareCompaction: (index: Index, done: Done): void => {
          this.left.push(index)
          this.time.env('n1').after(1, () => done(this.unreadable))
        },
        compacted: (index: Index) => this.machineTold.push(index)
      }
    } as unknown as ReplicatedMachine
    this.compaction = new LogCompaction({
      run: this.run,
      raft: this.raft,
      log: this.log,
      machine,
      limits: this.limits,
      counters: this.counters,
      pin: () => this.pin,
      backedUpTo: () => this.backedUpTo,
      compacted: base => this.told.push(base),
      failed: error => this.failures.push(error)
    })
  }

  append(blocks: number): void {
    const cut = noopBlocks(this.log.tail, 1, Array<number>(blocks).fill(3), (blockBytes - 32) / 3 - 32)
    let written = false
    this.log.write(persist({ blocks: cut }), () => (written = true))
    this.time.until(() => written)
    this.match = lastIndexOf(cut.at(-1)!)
  }

  flushed(index: Index): void {
    this.raft.status.commit = Math.max(this.raft.status.commit, index)
    this.compaction.onFlushed({ term: 1, index })
    this.time.run(10)
  }
}

t.test('a compaction on request waits for the continuous backup, but not one for the limit', async t => {
  const harness = new Harness()
  harness.append(10)
  harness.released = 30
  harness.backedUpTo = 6
  harness.flushed(30)
  t.equal(harness.log.base.index, 6)
  harness.backedUpTo = 12
  harness.compaction.compactIfDue()
  harness.time.run(10)
  t.equal(harness.log.base.index, 12)
  harness.append(30)
  harness.flushed(120)
  t.equal(harness.log.base.index, 75)
})

t.test('the new base has the membership of its own index, whichever changes follow it', async t => {
  const blocks = fc.integer({ min: 1, max: 4 })
  const property = fc.property(blocks, blocks, blocks, (released, flushed, uncommitted) => {
    const harness = new Harness()
    harness.raft.membershipAt = index => ({ ...harness.raft.status.membership, wantedVoters: index })
    harness.append(released + flushed + uncommitted)
    harness.released = 3 * released
    harness.flushed(3 * (released + flushed))
    const { index, membership } = harness.log.base
    return index === harness.released && membership.wantedVoters === index
  })
  t.doesNotThrow(() => fc.assert(property, { numRuns: 10 }))
})

t.test('a log above its limit is compacted to three quarters of it, at the end of a block', async t => {
  const harness = new Harness()
  harness.append(20)
  harness.flushed(60)
  t.equal(harness.log.base.index, 0)
  harness.append(1)
  harness.flushed(63)
  t.equal(harness.log.base.index, 18)
  t.equal(harness.log.bytes, 15 * blockBytes)
  t.same(
    harness.told.map(({ index }) => index),
    [18]
  )
  t.same(harness.machineTold, [18])
  t.same(harness.log.base.membership, membershipOf([1]))
  t.equal(harness.counters.compactions, 1)
})

t.test('entries that are not flushed, or that a snapshot or follower needs, stay', async t => {
  const harness = new Harness()
  harness.append(30)
  harness.flushed(9)
  t.equal(harness.log.base.index, 9, 'no further than the state on disk')
  harness.pin = 15
  harness.flushed(90)
  t.equal(harness.log.base.index, 15, 'a snapshot that ends there is on its way')
  harness.pin = Number.POSITIVE_INFINITY
  harness.match = 30
  harness.flushed(90)
  t.equal(harness.log.base.index, 30, 'the follower has no later entry')
  harness.append(20)
  harness.match = 31
  harness.flushed(150)
  t.equal(harness.log.base.index, 30, 'a block that it has in part counts as one that it needs')
  harness.append(20)
  harness.match = 31
  harness.flushed(210)
  t.equal(harness.log.bytes, 15 * blockBytes, 'but not at twice the bound')
  t.same(harness.failures, [])
})

t.test('a follower that is probed or receives a snapshot does not prevent compaction', async t => {
  const harness = new Harness()
  harness.append(30)
  harness.match = 1
  harness.raft.status.mode = () => 'snapshot'
  harness.flushed(90)
  t.equal(harness.log.bytes, 15 * blockBytes)
})

t.test('the number of entries is limited as well', async t => {
  const harness = new Harness()
  Object.assign(harness.limits, { logRecordsMax: 30 })
  harness.append(11)
  harness.flushed(33)
  t.equal(harness.log.base.index, 12, 'three quarters of them are left, in whole blocks')
})

t.test('a compaction waits for the sweep of the log, and follows it without another flush', async t => {
  const reasons: Record<string, [cause: (harness: Harness) => void, base: Index]> = {
    'the limit': [harness => harness.append(10), 45],
    'a limit that a full disk has lowered': [harness => (harness.limits.logBytesMax = 8 * blockBytes), 42],
    'a shorter history': [harness => (harness.released = 30), 30]
  }
  for (const [reason, [cause, base]] of Object.entries(reasons)) {
    const harness = new Harness()
    harness.append(20)
    harness.flushed(60)
    harness.log.isSweeping = true
    cause(harness)
    harness.flushed(60)
    harness.compaction.compactIfDue()
    harness.time.run(10)
    t.equal(harness.log.base.index, 0, reason)
    harness.log.isSweeping = false
    harness.compaction.compactIfDue()
    harness.time.run(10)
    t.equal(harness.log.base.index, base, reason)
  }
})

t.test('a follower that lags by less than twice the limit needs no snapshot after a slow sweep', async t => {
  const harness = new Harness()
  harness.append(70)
  harness.match = 3 * 30
  harness.flushed(3 * 70)
  t.equal(harness.log.base.index, harness.match)
  harness.append(1)
  harness.match = 3 * 30
  harness.flushed(3 * 71)
  t.equal(harness.log.bytes, 15 * blockBytes, 'one that lags further does')
})

t.test('neither an erasure nor the removal of a corrupt block waits for the sweep', async t => {
  const harness = new Harness()
  harness.append(10)
  harness.applied = { term: 1, index: 30 }
  harness.flushed(30)
  harness.log.isSweeping = true
  harness.compaction.removeCorruptBlock(new Error('corrupt'), 6, () => {})
  harness.time.run(10)
  t.equal(harness.log.base.index, 6)
  harness.backedUpTo = 12
  t.equal(harness.compaction.release(18), 'backup')
  harness.flushed(30)
  t.equal(harness.log.base.index, 6, 'an erasure that cannot proceed does not end the pause')
  harness.backedUpTo = 30
  harness.flushed(30)
  t.equal(harness.log.base.index, 18)
  harness.released = 30
  harness.flushed(30)
  t.equal(harness.log.base.index, 18, 'the pause holds again afterwards')
})

t.test('a lower limit takes effect at once', async t => {
  const harness = new Harness()
  harness.append(20)
  harness.flushed(60)
  harness.limits.logBytesMax = 8 * blockBytes
  harness.compaction.compactIfDue()
  harness.time.run(10)
  t.equal(harness.log.bytes, 6 * blockBytes)
})

t.test('a lower limit takes effect after the transfer of a snapshot, although nothing is written any more', async t => {
  const harness = new Harness()
  harness.append(20)
  harness.flushed(60)
  harness.pin = 0
  harness.limits.logBytesMax = 8 * blockBytes
  harness.compaction.compactIfDue()
  harness.time.run(10)
  t.equal(harness.log.bytes, 20 * blockBytes)
  harness.pin = Number.POSITIVE_INFINITY
  harness.compaction.compactIfDue()
  harness.time.run(10)
  t.equal(harness.log.bytes, 6 * blockBytes)
})

t.test('compaction never removes unflushed or needed entries, and keeps the limit if possible', async t => {
  const step = fc.record({
    blocks: fc.integer({ min: 1, max: 12 }),
    flushed: fc.nat(30),
    pin: fc.option(fc.nat(40), { nil: null }),
    lag: fc.nat(60)
  })
  fc.assert(
    fc.property(fc.array(step, { maxLength: 30, size: 'max' }), steps => {
      const harness = new Harness()
      const { log } = harness
      let flushed = 0
      for (const { blocks, flushed: behind, pin, lag } of steps) {
        harness.append(blocks)
        const tail = log.tail.index
        flushed = Math.max(flushed, tail - 3 * Math.min(behind, tail / 3))
        harness.match = Math.max(0, tail - lag)
        harness.pin = pin === null ? Number.POSITIVE_INFINITY : Math.max(log.base.index, tail - 3 * pin)
        const before = { index: log.base.index, bytes: log.bytes }
        harness.flushed(flushed)
        const { index } = log.base
        const lagBytes = Math.ceil((tail - harness.match) / 3) * blockBytes
        const isTooFar = before.bytes > 2 * logBytesMax && lagBytes > 2 * logBytesMax
        const needed = isTooFar ? Number.POSITIVE_INFINITY : harness.match
        const limit = Math.min(flushed, harness.pin, needed)
        if (index > before.index && index > limit) return false
        if (index < before.index || index % 3 !== 0) return false
        if (before.bytes > logBytesMax && log.bytes > logBytesMax && index + 3 <= limit) return false
      }
      return harness.failures.length === 0
    })
  )
  t.pass()
})

t.test('entries that the history does not need are compacted below the limit too', async t => {
  const harness = new Harness()
  harness.append(10)
  harness.flushed(30)
  harness.released = 13
  harness.compaction.compactIfDue()
  harness.time.run(10)
  t.equal(harness.log.base.index, 12, 'up to the end of a block')
  t.same(harness.left, [12])
  harness.compaction.compactIfDue()
  harness.time.run(10)
  t.equal(harness.counters.compactions, 1, 'entries that are still needed are not compacted')
  harness.released = 60
  harness.pin = 20
  harness.flushed(30)
  t.equal(harness.log.base.index, 18, 'not beyond what else is needed')
})

t.test('nothing is compacted before the machine has copied what it needs, or if that fails', async t => {
  const harness = new Harness()
  harness.append(21)
  harness.unreadable = new Error('the state cannot be read')
  harness.flushed(63)
  t.same(harness.left, [18])
  t.equal(harness.log.base.index, 0)
  harness.unreadable = null
  harness.flushed(63)
  t.same(harness.left, [18, 18], 'it is repeated at the next flush')
  t.equal(harness.log.base.index, 18)
  t.same(harness.failures, [])
})

t.test('a log that is needed again while the machine copies from it stays', async t => {
  const harness = new Harness()
  harness.append(21)
  harness.raft.status.commit = 63
  harness.compaction.onFlushed({ term: 1, index: 63 })
  harness.pin = 0
  harness.time.run(10)
  t.same(harness.left, [18])
  t.equal(harness.log.base.index, 0)
  harness.pin = Number.POSITIVE_INFINITY
  harness.compaction.compactIfDue()
  harness.time.run(10)
  t.equal(harness.log.base.index, 18, 'it is compacted later, without another flush')
})

t.test('an ended run compacts nothing, however late the machine or the log calls back', async t => {
  for (const endsAfterMs of [0, 1]) {
    const harness = new Harness()
    harness.append(21)
    harness.raft.status.commit = 63
    harness.compaction.onFlushed({ term: 1, index: 63 })
    harness.time.run(endsAfterMs)
    harness.run.end()
    // A snapshot takes the place of the log, as the last thing that the run does.
    harness.log.advanceBase({ ...harness.log.base, index: 500, term: 2, chain: 7, state: 2 }, () => {})
    harness.time.run(10)
    t.equal(harness.log.base.index, 500)
    t.same([harness.told, harness.machineTold, harness.failures], [[], [], []])
  }
})

t.test('a corrupt block is removed with what precedes it, and the log keeps the rest', async t => {
  const harness = new Harness()
  harness.append(15)
  harness.applied = { term: 1, index: 45 }
  harness.flushed(45)
  const removed: boolean[] = []
  harness.compaction.removeCorruptBlock(new Error('corrupt'), 6, result => removed.push(result))
  harness.time.run(100)
  t.same(removed, [true])
  t.equal(harness.log.base.index, 6)
  t.equal(harness.log.tail.index, 45)
  harness.unreadable = new Error('the state cannot be read now')
  harness.compaction.removeCorruptBlock(new Error('corrupt'), 12, result => removed.push(result))
  harness.time.run(100)
  t.same(removed, [true, false])
  t.equal(harness.log.base.index, 6)
  t.same(harness.failures, [])
})

t.test('neither a corrupt log nor uncommitted entries are compacted', async t => {
  const harness = new Harness()
  harness.append(30)
  harness.raft.status.logIntact = false
  harness.flushed(90)
  t.equal(harness.log.base.index, 0)
  harness.applied = { term: 1, index: 90 }
  const removed: boolean[] = []
  harness.compaction.removeCorruptBlock(new Error('corrupt'), 3, result => removed.push(result))
  t.same(removed, [false], 'nor where a block of it is corrupt')
  harness.raft.status.logIntact = true
  harness.raft.status.commit = 9
  harness.compaction.onFlushed({ term: 1, index: 90 })
  harness.time.run(10)
  t.equal(harness.log.base.index, 9)
  harness.flushed(90)
  t.equal(harness.log.bytes, 15 * blockBytes)
  t.same(harness.failures, [])
})
