// What a node logs while it is not ready, and when it loses members: at once, once a minute, and when it is over.
import { t } from 'tap'
import type { PeerState } from '../../lib/cluster/build-status.ts'
import { HealthLog } from '../../lib/server/health-log.ts'
import { VirtualTime } from '../helpers/time/virtual-time.ts'

function harness(reasons: string[] = [], linked: Record<string, boolean> = { n2: true, n3: true }) {
  const time = new VirtualTime()
  const lines: string[] = []
  const state = { reasons, linked, looks: 0 }
  const listeners: (() => void)[] = []
  const logged = (level: string) => (facts: object, text: string) =>
    void lines.push(`${level} ${(facts as { event: string }).event}: ${text}`)
  const peer = (id: string, isUp: boolean): PeerState => {
    return {
      id,
      address: `${id}:1`,
      isUp,
      roundTripMs: null,
      dialFault: isUp ? null : 'refused',
      silentMs: 0,
      lag: null,
      isExpected: !id.startsWith('learner')
    }
  }
  const health = new HealthLog({
    env: time.env('n1'),
    log: { info: logged('info'), warn: logged('warn'), error: logged('error') },
    readiness: () => {
      state.looks++
      return { ready: state.reasons.length === 0, reasons: state.reasons }
    },
    whenActive: listener => void listeners.push(listener),
    peers: () => Object.entries(state.linked).map(([id, linked]) => peer(id, linked)),
    introduction: () => [{ id: 'n1' }, 'n1 is ready']
  })
  health.start()
  const logOf = (ms: number): string[] => {
    for (const listener of listeners.splice(0)) listener()
    time.run(ms)
    return lines.splice(0)
  }
  return { state, logOf, health }
}

t.test('an outage is logged at once, each minute and when it is over', async t => {
  const { state, logOf } = harness()
  t.same(logOf(1_000), ['info ready: n1 is ready'])
  state.reasons = ['no leader is known']
  state.linked = { n2: false, n3: true }
  t.same(logOf(500), [
    'warn peer: cannot reach n2 at n2:1: refused',
    'warn unready: not ready: no leader is known; cannot reach n2'
  ])
  t.same(logOf(59_000), [])
  t.same(logOf(61_000), [
    'warn unready: not ready for 60 s: no leader is known; cannot reach n2',
    'warn unready: not ready for 120 s: no leader is known; cannot reach n2'
  ])
  state.reasons = []
  state.linked = { n2: true, n3: true }
  t.same(logOf(2_000), ['info ready: ready again after 121 s', 'info peer: n2 is back after 121 s'])
})

t.test('a transfer of leadership leaves no lines, and a link that comes and goes leaves one', async t => {
  const { state, logOf } = harness()
  logOf(1_000)
  state.reasons = ['no leader is known']
  logOf(150)
  state.reasons = []
  t.same(logOf(1_000), [])
  const lines: string[] = []
  for (let flap = 0; flap < 20; flap++) {
    state.linked = { n2: flap % 2 === 1, n3: true }
    lines.push(...logOf(500))
  }
  t.same(lines, ['warn peer: cannot reach n2 at n2:1: refused'])
})

t.test('a member that was never reached is named, one that is removed is forgotten', async t => {
  const { state, logOf } = harness([], { n2: true, n3: false })
  t.same(logOf(4_000), ['info ready: n1 is ready'])
  t.same(logOf(2_000), ['warn peer: cannot reach n3 at n3:1: refused'])
  state.linked = { n2: true }
  t.same(logOf(120_000), ['info members: n3 is no longer a member'])
  state.linked = { n2: true, n4: true }
  t.same(logOf(1_000), ['info members: n4 at n4:1 is a member now'])
})

t.test('the reasons of a slow start are logged when they change, and every minute', async t => {
  const { state, logOf, health } = harness(['waiting for n2'])
  t.same(logOf(1_500), [])
  t.same(logOf(1_000), ['info waiting: not ready: waiting for n2'])
  state.reasons = ['no leader is known']
  t.same(logOf(1_000), ['info waiting: not ready: no leader is known'])
  state.reasons = ['still applying the log: 1 of 900']
  t.same(logOf(1_000), ['info waiting: not ready: still applying the log: 1 of 900'])
  state.reasons = ['still applying the log: 2 of 901']
  t.same(logOf(50_000), [], 'not for each step')
  t.same(logOf(10_000), ['info waiting: not ready: still applying the log: 2 of 901'], 'but every minute')
  state.reasons = []
  t.same(logOf(1_000), ['info ready: n1 is ready'])
  await health.ready
  health.stop()
  t.same(logOf(1_000), [])
})

t.test('an idle node is not polled', async t => {
  const { state, logOf } = harness()
  logOf(60_000)
  t.equal(state.looks, 1)
})

t.test('a learner does not miss the link to another learner', async t => {
  const { logOf } = harness([], { n2: true, learner3: false })
  t.same(logOf(10_000), ['info ready: n1 is ready'])
})
