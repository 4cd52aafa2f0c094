// The bytes of unanswered requests are counted correctly. A missing decrement would make the node refuse all requests
// in the end.
import fc from 'fast-check'
import { t } from 'tap'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import { Counters } from '../../lib/node/counters.ts'
import { DiskSpace } from '../../lib/node/health/disk-space.ts'
import { Proposer } from '../../lib/node/requests/proposer.ts'
import type { WriteResult } from '../../lib/node/write-result.ts'
import { lastIndexOf } from '../../lib/raft/types.ts'
import { ClusterTime } from '../../lib/state/cluster-time.ts'
import {
  FakeLog,
  FakeRaft,
  FakeTransport,
  HandMachine,
  proposal,
  quickLimits
} from '../helpers/node/fake-node-parts.ts'
import { keyOf } from '../helpers/raft/raft-cluster.ts'

const runs = Number(process.env['FC_RUNS'] ?? 200)
const acts = ['take', 'propose', 'apply', 'lose', 'forward', 'relay', 'break', 'wait', 'transfer'] as const

t.test('after all requests have ended, no bytes are counted', t => {
  const step = fc.record({ act: fc.constantFrom('take', ...acts), bytes: fc.integer({ min: 1, max: 3_000 }) })
  const property = fc.property(fc.array(step, { maxLength: 60, size: 'max' }), steps => {
    const [raft, log, transport, clusterTime] = [new FakeRaft(), new FakeLog(), new FakeTransport(), new ClusterTime()]
    const limits = { ...quickLimits, heldBytesMax: 12_000, uncommittedBytesMax: 9_000 }
    const machine = new HandMachine().replicated
    const parts = { raft, log, machine, transport, clusterTime, limits, counters: new Counters() }
    const intake = new Proposer({ ...parts, diskSpace: new DiskSpace({ ...parts, space: null }) })
    clusterTime.lead(0, 1_000)
    const results: WriteResult[][] = []
    let now = 0
    const apply = (): void => {
      const last = log.blocks.length === 0 ? 0 : lastIndexOf(log.blocks.at(-1)!)
      intake.onApplied(
        Array.from({ length: last }, (_, at) => {
          return { index: at + 1, term: 3, serial: 1, count: 1, revision: 1, each: null, refused: null }
        })
      )
    }
    const settle = (error: Error | null): void => {
      for (const { done } of transport.forwards.splice(0)) done(error, new Uint8Array(1))
    }
    for (const { act, bytes } of steps) {
      now++
      raft.status.acceptsProposals = act !== 'transfer'
      if (act === 'take') {
        const told: WriteResult[] = []
        results.push(told)
        intake.submit(proposal(bytes, { timeoutMs: 1 + (bytes % 50) }), bytes % 5 === 0, now, result =>
          told.push(result)
        )
      } else if (act === 'propose' || act === 'transfer') {
        const before = raft.proposed.length
        intake.propose(now)
        log.blocks.push(...raft.proposed.slice(before))
      } else if (act === 'apply') apply()
      else if (act === 'lose') intake.onLeadershipLost(now)
      else if (act === 'forward') intake.forward(keyOf(2), now)
      else if (act === 'relay') settle(null)
      else if (act === 'break') settle(new StrettoError('UNAVAILABLE', 'the link broke'))
      else intake.expire((now += bytes % 60))
    }
    apply()
    settle(null)
    intake.onLeadershipLost(now)
    intake.expire(now + 100_000)
    return intake.bytes === 0 && intake.queuedCount === 0 && results.every(told => told.length === 1)
  })
  fc.assert(property, { numRuns: runs })
  t.pass(`${runs} runs`)
  t.end()
})
