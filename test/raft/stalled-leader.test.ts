// The quorum check does not count a stall of the leader as the silence of its peers. Leases and ages do count it.
import { t } from 'tap'
import { defaultConfig, leaseMsDefault } from '../../lib/raft/config.ts'
import { SingleCore } from '../helpers/raft/single-core.ts'

const { electionTimeoutMsMax: timeoutMs, heartbeatMs } = defaultConfig

/** A leader of three to which a follower has just replied. */
function leader(): SingleCore {
  const node = new SingleCore({ config: { leaseMs: leaseMsDefault } })
  node.lead()
  node.propose()
  node.reply(2, 1)
  return node
}

function stall(node: SingleCore, ms: number): void {
  node.now += ms
  node.step({ kind: 'stalled', ms })
  node.step({ kind: 'time' })
}

function msUntilStepDown(node: SingleCore): number {
  const begunAt = node.now
  while (node.core.status.role === 'leader' && node.now < begunAt + 10 * timeoutMs) {
    node.now += heartbeatMs
    node.step({ kind: 'time' })
  }
  return node.now - begunAt
}

t.test('after a stall, the quorum has the rest of its time to reply', async t => {
  for (const ms of [0, 800, 60_000]) {
    const node = leader()
    node.now += 300
    stall(node, ms)
    t.equal(msUntilStepDown(node), timeoutMs - 300, `a stall of ${ms} ms`)
  }
})

t.test('only the longest stall since the last reply is discounted', async t => {
  const node = leader()
  for (const ms of [200, 800, 300]) stall(node, ms)
  t.equal(msUntilStepDown(node), timeoutMs - 200 - 300)
})

t.test('a stall is not discounted from the silence that begins after it', async t => {
  const node = leader()
  node.now += 800
  node.reply(2, 1)
  node.step({ kind: 'stalled', ms: 800 })
  t.equal(msUntilStepDown(node), timeoutMs)
})

t.test('the lease and the age of the last contact count a stall', async t => {
  const node = leader()
  const { core, now: contactAt } = node
  node.step({ kind: 'read', ticket: 1 })
  node.reply(2, 1, { round: node.send(2)!.round, leaseMs: leaseMsDefault })
  t.equal(core.leaseIndex(node.now), 1)
  stall(node, 5_000)
  t.equal(core.leaseIndex(node.now), null)
  t.match(core.status, { role: 'leader', quorumContactAt: contactAt, leadsUntil: contactAt + timeoutMs })
  t.equal(node.send(2)!.quorumSilentMs, 5_000)

  node.reply(2, 1)
  node.now += heartbeatMs
  node.step({ kind: 'time' })
  t.ok(core.status.leadsUntil > node.now, 'a reply renews the contact within a heartbeat interval')
})

t.test('replies that have waited during a pause do not make the state look recent', async t => {
  const firstReplies = {
    'an append': (node: SingleCore) => node.reply(2, 1),
    'a snapshot': (node: SingleCore) => node.receive(2, node.core.status.term, { kind: 'snapshot-reply', installed: 1 })
  }
  for (const [subject, replyFirst] of Object.entries(firstReplies)) {
    const node = leader()
    const { core, now: contactAt } = node
    stall(node, 3_000)
    replyFirst(node)
    node.now += 1
    node.reply(2, 1)
    t.match(core.status, { role: 'leader', quorumContactAt: contactAt }, `the first reply is to ${subject}`)

    const { round, quorumSilentMs } = node.send(2)!
    t.equal(quorumSilentMs, 3_001, 'followers learn that age too')
    node.now += 20
    node.reply(2, 1, { round })
    t.equal(core.status.quorumContactAt, node.now, 'a reply to an append after the pause is recent')
  }
})

t.test('a reply after a pause that is too short for an election counts immediately', async t => {
  const node = leader()
  stall(node, defaultConfig.electionTimeoutMsMin - 1)
  node.reply(2, 1)
  t.equal(node.core.status.quorumContactAt, node.now)
})

t.test('a leader that pauses before each reply knows that it has led since the previous one', async t => {
  const node = leader()
  for (let pause = 0; pause < 3; pause++) {
    node.now += heartbeatMs
    const [repliedAt, { round }] = [node.now - heartbeatMs, node.send(2)!]
    stall(node, 700)
    node.reply(2, 1, { round })
    t.equal(node.core.status.quorumContactAt, repliedAt)
  }
})

t.test('a leader that has kept running counts the rare replies of a thin link immediately', async t => {
  const node = leader()
  for (let reply = 0; reply < 3; reply++) {
    for (let ms = 0; ms < 800; ms += heartbeatMs) {
      node.now += heartbeatMs
      node.step({ kind: 'time' })
    }
    node.reply(2, 1)
    t.equal(node.core.status.quorumContactAt, node.now)
  }
})
