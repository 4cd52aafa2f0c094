// Automatic compaction of the history by age and size.
import { t } from 'tap'
import { readU16, readU64 } from '../../lib/base/bytes.ts'
import type { WriteResult } from '../../lib/node/write-result.ts'
import type { HistoryRetention } from '../../lib/options/options.ts'
import type { Command } from '../../lib/protocol/kv/commands.ts'
import { callerOf, commandOffset, validateProposal } from '../../lib/protocol/record.ts'
import { AutoCompaction } from '../../lib/server/maintenance/auto-compaction.ts'
import { AuthTable } from '../../lib/state/kv/auth/auth-table.ts'
import { readCommands } from '../../lib/state/kv/commands/command-table.ts'
import type { RetentionPolicy } from '../../lib/state/kv/history/retention.ts'
import { VirtualTime } from '../helpers/time/virtual-time.ts'

void t.test('only the leader proposes compactions, at most three a minute', async t => {
  const time = new VirtualTime(1)
  const proposals: Uint8Array[] = []
  const asked: RetentionPolicy[] = []
  const status = { role: 'follower' }
  let horizon = 0
  let compacted = 0
  const node = {
    raft: { status },
    get clusterTime() {
      return 1_000_000 + time.now
    },
    write: (proposal: Uint8Array) => void proposals.push(proposal)
  }
  const users = new AuthTable()
  const machine = {
    users,
    compactedRevision: () => compacted,
    store: {
      revisionToCompactAt: (terms: RetentionPolicy, done: (error: Error | null, revision: number) => void): void => {
        asked.push(terms)
        done(null, horizon)
      }
    }
  }
  const env = time.env('n1')
  const history = { ageMs: 60_000, bytes: 5000 }
  const bound = new AutoCompaction({ env, node: () => node as never, machine: () => machine as never }, history)
  bound.start()
  time.run(60_000)
  t.same(asked, [], 'a follower does not even look')
  status.role = 'leader'
  time.run(20_000)
  t.same(asked, [{ before: 1_020_000, bytes: 5000 }])
  t.same(proposals, [], 'nothing is old enough')
  horizon = 7
  time.run(20_000)
  const [proposal] = proposals
  t.equal(validateProposal(proposal!), null)
  t.equal(readU64(proposal!, commandOffset.session), 1_100_000, 'a session of its own')
  const commands = readCommands(proposal!.subarray(commandOffset.commands), readU16(proposal!, commandOffset.count))
  t.same(commands, [{ op: 'compact', revision: 7 }])
  compacted = 7
  time.run(60_000)
  t.equal(proposals.length, 1, 'what has been let go of is not ordered again')
  bound.history = null
  horizon = 8
  time.run(60_000)
  t.equal(proposals.length, 1, 'there is no bound any more')
  bound.history = { ageMs: 10_000, bytes: null }
  time.run(20_000)
  t.match(asked.at(-1), { bytes: null }, 'another one is asked for from the next look on')
  t.equal(proposals.length, 2)
  t.equal(callerOf(proposals[1]!, 0), null)
  users.enabled = true
  time.run(20_000)
  t.same(callerOf(proposals[2]!, 0), { user: 0, credential: 0 }, 'with users, as the node itself')
  compacted = 8
  bound.stop()
  horizon = 9
  time.run(60_000)
  t.equal(proposals.length, 3)
})

/** A leader that writes steadily: each millisecond brings a revision, and a byte of log. */
function steadyLeader(history: HistoryRetention) {
  const time = new VirtualTime(1)
  const asked: RetentionPolicy[] = []
  const compactions: { readonly at: number; readonly revision: number }[] = []
  let compacted = 0
  let result: Pick<WriteResult, 'kind'> = { kind: 'answer' }
  const node = {
    raft: { status: { role: 'leader' } },
    get clusterTime() {
      return time.now
    },
    write: (proposal: Uint8Array, done: (result: Pick<WriteResult, 'kind'>) => void) => {
      const [command] = readCommands(proposal.subarray(commandOffset.commands), 1)
      const { revision } = command as Extract<Command, { op: 'compact' }>
      compactions.push({ at: time.now, revision })
      if (result.kind === 'answer') compacted = revision
      done(result)
    }
  }
  const machine = {
    compactedRevision: () => compacted,
    store: {
      revisionToCompactAt: (policy: RetentionPolicy, done: (error: Error | null, revision: number) => void): void => {
        asked.push(policy)
        const { before, bytes } = policy
        done(null, Math.max(0, before ?? 0, bytes === null ? 0 : time.now - bytes))
      }
    }
  }
  const env = time.env('n1')
  const compaction = new AutoCompaction({ env, node: () => node as never, machine: () => machine as never }, history)
  compaction.start()
  const answer = (kind: 'answer' | 'refused'): void => void (result = { kind } as Pick<WriteResult, 'kind'>)
  return { time, asked, compactions, compaction, answer }
}

const hourMs = 3_600_000

void t.test('history is compacted when about an eighth of the configured age can go', async t => {
  const { time, asked, compactions, compaction, answer } = steadyLeader({ ageMs: hourMs, bytes: null })
  time.run(10 * hourMs)
  t.ok(compactions.length >= 70 && compactions.length <= 73, `${compactions.length} compactions in nine hours`)
  t.ok(asked.length <= 81, `the history is read ${asked.length} times`)
  let before = 0
  for (const { at, revision } of compactions) {
    t.ok(at - before <= hourMs * 1.125 + 20_000, 'it never holds more than an eighth and a poll too much')
    t.equal(revision, at - hourMs)
    before = revision
  }
  const { length } = compactions
  compaction.history = { ageMs: hourMs / 2, bytes: null }
  answer('refused')
  time.run(60_000)
  t.equal(compactions.length, length + 3, 'another age counts from the next poll on, until a proposal succeeds')
  answer('answer')
  time.run(60_000)
  t.equal(compactions.length, length + 4)
})

void t.test('history is compacted when an eighth of the configured size can go', async t => {
  const { time, compactions } = steadyLeader({ ageMs: null, bytes: hourMs })
  time.run(10 * hourMs)
  t.ok(compactions.length >= 70 && compactions.length <= 73, `${compactions.length} compactions in nine hours`)
  for (const { at, revision } of compactions) t.equal(revision, at - hourMs, 'down to the size itself')
})
