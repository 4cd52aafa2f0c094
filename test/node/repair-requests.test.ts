// A member that repairs its state asks only members that know the request, one after the other, until enough agree.
import { t } from 'tap'
import type { Done } from '../../lib/base/env.ts'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import { RepairRequests } from '../../lib/node/replication/repair-requests.ts'
import type { MemberKey } from '../../lib/raft/types.ts'
import type { ReplicatedMachine } from '../../lib/state/replicated-machine.ts'
import type { Log } from '../../lib/storage/log/log.ts'
import { FakeRaft } from '../helpers/node/fake-node-parts.ts'
import { keyOf, membershipOf } from '../helpers/raft/raft-cluster.ts'
import { VirtualTime } from '../helpers/time/virtual-time.ts'

const page = Buffer.from('a page')
const nothing = Buffer.alloc(0)

interface Sent {
  readonly to: MemberKey
  readonly done: Done<Uint8Array>
}

/** The first of five members; the others support these machine versions, null where they are not connected. */
function requestsWith(versions: readonly (number | null)[], own = { version: 3, versionMax: 3 }) {
  const time = new VirtualTime()
  const raft = new FakeRaft()
  raft.status.membership = membershipOf([1, 2, 3, 4, 5])
  const sent: Sent[] = []
  const requests = new RepairRequests({
    env: time.env('n1'),
    raft,
    log: { base: { index: 9 } } as Log,
    machine: {
      ...own,
      inner: { answerRepair: (_request: unknown, done: Done<Uint8Array>) => done(null, page) }
    } as unknown as ReplicatedMachine,
    transport: { ask: (to, _question, done) => void sent.push({ to, done }) },
    upgrade: { highestVersionOf: member => versions[[2, 3, 4, 5].findIndex(each => keyOf(each) === member)] ?? null }
  })
  return { time, raft, sent, requests }
}

t.test('older members and those that are not connected are never asked', t => {
  const { requests, sent } = requestsWith([2, 3, null, 4])
  const lost = new StrettoError('UNAVAILABLE', 'gone', { fate: 'unknown' })
  const answers: (string | null)[] = []
  requests.ask(page, error => answers.push(error?.message ?? null))
  t.same(requests.helpers, [keyOf(3), keyOf(5)])
  t.equal(sent.length, 1, 'one at a time')
  sent[0]!.done(lost, Buffer.alloc(0))
  sent[1]!.done(null, Buffer.alloc(0))
  t.same(
    sent.map(({ to }) => to),
    [keyOf(3), keyOf(5)]
  )
  t.same(answers, ['no other member can send the corrupt data'])
  t.end()
})

t.test('members of the previous release are asked until a version is active that they lack', async t => {
  const helpersAt = (version: number) => requestsWith([3, 4, 5, null], { version, versionMax: 5 }).requests.helpers
  t.same(helpersAt(4), [keyOf(3), keyOf(4)])
  t.same(helpersAt(5), [keyOf(4)])
})

t.test('a member that does not answer is skipped, and its late answer ignored', t => {
  const { requests, sent, time } = requestsWith([3, 3, 3, 3])
  const answers: string[] = []
  requests.ask(page, (_error, bytes) => answers.push(Buffer.from(bytes).toString()))
  time.run(2_001)
  t.equal(sent.length, 2)
  sent[0]!.done(null, Buffer.from('late'))
  for (const at of [1, 2, 3]) sent[at]!.done(null, page)
  t.same(answers, ['a page'])
  t.end()
})

t.test('the rows of a member whose state differs from the others are not taken', t => {
  const wrong = Buffer.from('a row that has diverged')
  const cases = [
    { given: [wrong, page, page, page], taken: 'a page' },
    { given: [page, page, page], taken: 'a page' },
    { given: [nothing, nothing, page, nothing], taken: 'a page' },
    { given: [page, wrong, page, nothing], taken: 'the other members disagree about the data that is corrupt here' },
    { given: [nothing, nothing, wrong, page], taken: 'the other members disagree about the data that is corrupt here' }
  ]
  for (const { given, taken } of cases) {
    const { requests, sent } = requestsWith([3, 3, 3, 3])
    const answers: string[] = []
    requests.ask(page, (error, bytes) => answers.push(error?.message ?? Buffer.from(bytes).toString()))
    for (const [at, bytes] of given.entries()) {
      t.same(answers, [])
      sent[at]!.done(null, bytes)
    }
    t.same(answers, [taken])
  }
  t.end()
})

t.test('a single member is believed only once the others have had time to connect', t => {
  const { requests, sent, time } = requestsWith([null, 3, null, null])
  const answers: unknown[] = []
  for (const after of [1_000, 4_000]) {
    time.run(after)
    requests.ask(page, (error, bytes) =>
      answers.push((error as StrettoError)?.retryAfterMs ?? Buffer.from(bytes).toString())
    )
    sent.at(-1)!.done(null, page)
  }
  t.same(answers, [4_000, 'a page'], 'the first error says when')
  t.end()
})

t.test('a member answers with its rows, unless its own state is missing', t => {
  const { requests, raft } = requestsWith([])
  const answers: string[] = []
  const answer = (bytes: Uint8Array): void => void answers.push(Buffer.from(bytes).toString())
  requests.onRequest(page, answer)
  raft.status.awaitsSnapshot = true
  requests.onRequest(page, answer)
  t.same(answers, ['a page', ''])
  t.end()
})

t.test('only a cluster of one with a compacted log has no source for a repair', t => {
  const { requests, raft } = requestsWith([])
  t.notOk(requests.none)
  raft.status.membership = membershipOf([1])
  t.ok(requests.none)
  raft.status.membership = membershipOf([1], null, [2])
  t.notOk(requests.none, 'a command is not refused that a learner executes')
  t.end()
})
