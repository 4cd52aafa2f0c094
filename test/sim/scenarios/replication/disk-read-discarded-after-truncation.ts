// Entries that were truncated while they were read from disk are discarded.

import { Counters } from '../../../../lib/node/counters.ts'
import { Replicator } from '../../../../lib/node/replication/replicator.ts'
import type { Block } from '../../../../lib/raft/types.ts'
import { lastIndexOf } from '../../../../lib/raft/types.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { ClusterTime } from '../../../../lib/state/cluster-time.ts'
import { endOf, persist } from '../../../helpers/log/log-blocks.ts'
import { SimDiskHarness } from '../../../helpers/log/sim-disk-harness.ts'
import { FakeLog, noopBlocks, quickLimits } from '../../../helpers/node/fake-node-parts.ts'
import { keyOf } from '../../../helpers/raft/raft-cluster.ts'
import { SingleCore } from '../../../helpers/raft/single-core.ts'

export function scenario(): void {
  for (let seed = 1; seed <= 8; seed++) fromDisk(seed)
  toPeer()
}

/** The log: it truncates and overwrites entries while they are being read. */
function fromDisk(seed: number): void {
  const harness = new SimDiskHarness(seed, { readMsMin: 20, readMsMax: 20 })
  const { log } = harness.openLog()
  const [first, ...old] = noopBlocks(log.tail, 1, [1, 1, 1])
  harness.call<void>(done => log.write(persist({ blocks: [first!, ...old] }), done))
  let read: readonly Block[] | null = null
  let answered = false
  log.readFromDisk(2, 10_000, (_, blocks) => {
    read = blocks
    answered = true
  })
  const fresh = noopBlocks(endOf(first!), 2, [1, 1])
  harness.call<void>(done => log.write(persist({ truncateAfter: 1, blocks: fresh }), done))
  harness.time.until(() => answered)
  const terms = (read as readonly Block[] | null)?.map(({ term }) => term) ?? []
  check(!terms.includes(1), 'IS3', () => 'the log returns truncated entries')
}

/**
 * A leader: it has asked for records of its first term that a peer lacks. Another cuts and overwrites them; it leads
 * again, the peer lacks the same indexes, and then the answer comes.
 */
function toPeer(): void {
  const solo = new SingleCore({ count: 3 })
  const log = new FakeLog()
  const clusterTime = new ClusterTime()
  const sent: Block[] = []
  solo.lead()
  clusterTime.lead(0, 0)
  const replicator = new Replicator(keyOf(2), {
    raft: solo.core,
    log,
    clusterTime,
    limits: quickLimits,
    counters: new Counters(),
    send: ({ message }) => message.kind === 'append' && sent.push(...message.blocks) >= 0,
    scheduleTurn: () => {},
    logReadFailed: () => {}
  })
  const old = noopBlocks(log.tail, 1, [1, 1, 1])
  for (const block of old) solo.step({ kind: 'propose', block })
  log.blocks.push(...old)
  replicator.sendPending(solo.now)
  solo.reply(2, 1)
  log.hotFrom = 100
  replicator.sendPending(solo.now)
  const [read] = log.coldReads
  check(read?.from === 2, 'IX1', () => 'it does not read from disk')

  const fresh = noopBlocks(endOf(old[0]!), 2, [1, 1])
  solo.append(3, 2, { term: 1, index: 1 }, fresh)
  log.blocks.splice(1, 2, ...fresh)
  log.truncations++
  solo.lead()
  const own = noopBlocks(endOf(fresh[1]!), 3, [1])
  for (const block of own) solo.step({ kind: 'propose', block })
  log.blocks.push(...own)
  replicator.sendPending(solo.now)
  solo.reply(2, 1, { reject: { index: 3, hint: { term: 1, index: 1 } } })
  solo.reply(2, 1)
  read!.done(null, old.slice(1))
  replicator.sendPending(solo.now)
  const stale = sent.filter(block => block.term === 1 && lastIndexOf(block) > 1)
  check(stale.length === 0, 'IS3', () => 'a leader sends truncated entries')
}
