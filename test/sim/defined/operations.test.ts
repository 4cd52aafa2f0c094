// A defined machine through split requests, repairs, clock jumps, an unusable backup and a deploy.
import { t } from 'tap'
import type { DefinedMachine } from '../../../lib/machine/run/defined-machine.ts'
import { BackupGate } from '../../../lib/node/backup/backup-gate.ts'
import { refusedWrite } from '../../../lib/node/write-result.ts'
import { firstDate } from '../../../lib/sim/cluster.ts'
import type { SimNode } from '../../../lib/sim/node/sim-node.ts'
import { DefinedScenario } from '../../helpers/sim/defined-scenario.ts'
import { counter } from './counter.ts'

const yearMs = 365 * 86_400_000

for (const fault of ['no fault', 'a crash', 'a transfer'] as const) {
  t.test(`a request with several records is applied once and in order, with ${fault} between them`, async t => {
    // Each command takes a whole turn of the leader.
    const add: typeof counter.commands.add = (context, input) => {
      scene.block(5)
      return counter.commands.add(context, input)
    }
    const scene = new DefinedScenario({ ...counter, commands: { ...counter.commands, add } })
    const leader = await scene.elect()
    const { call } = scene.connect(leader)
    await scene.end(call.add({ id: 'first' }))
    const before = leader.log!.tail.index
    const counts = Array.from({ length: 12 }, (_, at) => at + 2)
    const results = Promise.all(counts.map(count => call.add({ id: `${count}` }, { timeout: '10s' })))
    await scene.until('IL5', 'the first records are proposed', () => leader.log!.tail.index > before + 1)
    t.ok(leader.log!.tail.index < before + counts.length, 'some commands have no record yet')
    if (fault === 'a transfer') leader.node!.transferLeadership(scene.others(leader)[0]!.key)
    if (fault === 'a crash') {
      leader.crash('killed')
      leader.start()
    }
    t.strictSame(await scene.end(results), counts)
    await scene.finish()
  })
}

t.test('a node that has lost its state gets rows and timers back, and runs them when it leads', async t => {
  const mails: string[] = []
  const scene = new DefinedScenario(counter, { effects: { mail: name => mails.push(name) } })
  const lost = await scene.elect()
  const { call } = scene.connect()
  scene.boundLogs(2_048)
  await scene.end(call.remind({ name: 'kept', ms: 10_000 }))
  for (let at = 0; at < 40; at++) await scene.end(call.add({ id: `${at}`, bytes: 200 }))
  await scene.pass(1_000)
  lost.crash('killed')
  lost.disk.states.clear()
  lost.start()
  await scene.until('IL3', 'the state is restored', () => lost.snapshots > 0)
  await scene.awaitConvergence()
  await lead(scene, lost)
  t.strictSame([await scene.end(call.add({ id: 'last' })), mails], [41, []])
  await scene.pass(10_000)
  t.strictSame(mails, ['kept'])
  await scene.finish()
})

t.test('timers ignore the wrong clock of a leader, and outlast a jump of all clocks by a year and back', async t => {
  const mails: string[] = []
  const scene = new DefinedScenario(counter, { effects: { mail: name => mails.push(name) } })
  const leader = await scene.elect()
  const { call } = scene.connect()
  const shift = (nodes: readonly SimNode[], ms: number): void => {
    for (const node of nodes) node.setWallClock(() => firstDate + scene.now + ms)
  }
  await scene.end(call.remind({ name: 'tomorrow', ms: 86_400_000 }))
  shift([leader], yearMs)
  await scene.pass(11_000)
  t.strictSame(mails, [])
  shift(scene.cluster.nodes, yearMs)
  await scene.until('IL5', 'the timer follows the date', () => mails.length === 1)
  await scene.end(call.remind({ name: 'soon', ms: 15_000 }))
  shift(scene.cluster.nodes, 0)
  await scene.pass(14_900)
  t.strictSame(mails, ['tomorrow'])
  await scene.until('IL5', 'the timer is rescheduled', () => mails.length === 2, 15_000)
  await scene.finish()
})

t.test('a timer that falls due while all nodes are down runs before the first command', async t => {
  const scene = new DefinedScenario(counter)
  await scene.elect()
  await scene.end(scene.connect().call.remind({ name: 'due', ms: 20_000 }))
  for (const node of scene.cluster.nodes) node.crash('power')
  await scene.pass(20_000)
  for (const node of scene.cluster.nodes) node.start()
  const { call, query } = scene.connect()
  await scene.end(call.add({ id: 'first' }, { timeout: '10s' }))
  t.equal(await scene.end(query.due('due')), undefined)
})

t.test('timers and effects wait while the backup gate refuses writes', async t => {
  const attempts: string[] = []
  const mail = (name: string): void => {
    if (attempts.push(name) === 1) throw new Error('the server is down')
  }
  const scene = new DefinedScenario(counter, { effects: { mail } })
  await scene.elect()
  const { call, query } = scene.connect()
  await scene.end(call.claim('retry'))
  await scene.end(call.remind({ name: 'timer', ms: 500 }))
  const outage = t.capture(BackupGate.prototype, 'writeRefusal', () =>
    refusedWrite('UNAVAILABLE', 'not-applied', 'the bucket does not answer')
  )
  await scene.pass(3_000)
  t.strictSame(attempts, ['retry'])
  t.ok(await scene.end(query.due('timer')), 'the timer is still set')
  outage.restore()
  await scene.pass(1_000)
  t.strictSame(attempts.toSorted(), ['retry', 'retry', 'timer'])
})

t.test('a new query is answered during a deploy, and its live query outlasts an older leader', async t => {
  const scene = new DefinedScenario(counter, { upgradeFrom: { ...counter, queries: {} } })
  const old = await scene.elect()
  const upgraded = scene.others(old)[0]!
  await t.rejects(scene.end(scene.connect().query.count()), { code: 'BAD_REQUEST', reason: 'unknown-name' })
  scene.recorder.upgrade(upgraded.id)
  upgraded.crash('killed')
  upgraded.start()
  await scene.awaitConvergence()
  t.equal(await scene.end(scene.connect(upgraded).query.count()), 0, 'an upgraded follower answers its own instance')
  await lead(scene, upgraded)
  const { call, query, watch } = scene.connect(old)
  t.equal(await scene.end(query.count()), 0, 'the client of an older follower tries another node')
  const answers = watch.count()
  t.equal((await scene.end(answers.next())).value, 0)
  upgraded.crash('killed')
  await scene.elect(scene.others(upgraded))
  await scene.end(call.add({ id: 'meanwhile' }))
  let attempts = 0
  for (const { machine } of scene.others(upgraded)) {
    const { host } = machine!.made.machine as DefinedMachine
    const answer = host.query.bind(host)
    host.query = (...call) => {
      attempts++
      return answer(...call)
    }
  }
  await scene.pass(2_000)
  t.ok(attempts > 0 && attempts < 20, `the client backs off, with ${attempts} attempts`)
  upgraded.start()
  await scene.awaitConvergence()
  await lead(scene, upgraded)
  t.equal((await scene.end(answers.next())).value, 1)
  await scene.finish()
})

async function lead(scene: DefinedScenario<typeof counter>, node: SimNode): Promise<void> {
  const leader = await scene.elect()
  if (leader !== node) leader.node!.transferLeadership(node.key)
  await scene.until('IL1', `${node.id} leads`, () => scene.cluster.leader === node)
  await scene.elect()
}
