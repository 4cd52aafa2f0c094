// Consumers mirror the tables of a machine with a history on simulated nodes.
import assert from 'node:assert/strict'
import { t } from 'tap'
import { upgradeObstacle } from '../../../lib/node/health/upgrade-obstacle.ts'
import { protocolRange } from '../../../lib/protocol/protocol-version.ts'
import { StrettoError, simulate } from '../../../lib/sim/simulate.ts'
import { FailedRead } from '../../../lib/state/application/incomplete-read.ts'
import { StoredTable } from '../../../lib/state/application/stored-table.ts'
import { freshSeeds } from '../../helpers/seeds.ts'
import { DefinedScenario } from '../../helpers/sim/defined-scenario.ts'
import { bankWith, Mirror } from './mirrored-bank.ts'

t.test('under all faults and a deploy, a mirror that resumes from its position equals a scan', async t => {
  const mirrors: Mirror[] = []
  let comparisons = 0
  const { violations } = await simulate({
    seed: freshSeeds(1)[0],
    nodes: 3,
    clients: 3,
    faults: 'all',
    limits: 'small',
    duration: '4s',
    shrink: false,
    machine: bankWith('1d'),
    upgradeFrom: bankWith('1d'),
    async workload({ call, query, changes, running, sleep, random }) {
      const mirror = new Mirror()
      mirrors.push(mirror)
      const catchUp = async (): Promise<string | undefined> => {
        for await (const batch of changes({ after: mirror.position, follow: false })) mirror.apply(batch)
        return mirror.position
      }
      for (let isChecked = false; running() || !isChecked; await sleep(random(600))) {
        try {
          isChecked = false
          if (running()) await call.transfer([random(5), random(5)])
          const [before, scan] = [await catchUp(), await query.scan()]
          if ((await catchUp()) !== before) continue
          assert.deepEqual(mirror.rows, new Map(scan))
          isChecked = true
          comparisons++
        } catch (error) {
          if (!(error instanceof StrettoError) || error.code === 'COMPACTED') throw error
        }
      }
    },
    check: ['same-state']
  })
  t.strictSame(violations, [])
  t.ok(comparisons >= 3, `${comparisons} comparisons in ${mirrors.length} mirrors`)
})

t.test('a workload can still read the changes after its run has stopped', async t => {
  const mirror = new Mirror()
  const { violations } = await simulate({
    seed: 1,
    clients: 1,
    faults: [],
    duration: '1s',
    machine: bankWith('1d'),
    async workload({ call, changes, running, sleep }) {
      await call.transfer([1, 2])
      while (running()) await sleep(100)
      for await (const batch of changes({ follow: false })) mirror.apply(batch)
    },
    check: ['same-state']
  })
  t.strictSame([violations, mirror.rows.get('accounts 2')], [[], 1])
})

t.test('a following mirror outlasts a failover, a replaced state and a rollback of the application', async t => {
  const scene = new DefinedScenario(bankWith(undefined), { upgradeFrom: bankWith('1d') })
  const leader = await scene.elect()
  const { call, query, changes } = scene.connect()
  const [mirror, stop] = [new Mirror(), new AbortController()]
  const following = (async () => {
    for await (const batch of changes({ signal: stop.signal })) mirror.apply(batch)
  })()
  const transfer = async (): Promise<void> => {
    for (let at = 0; at < 20; at++) await scene.end(call.transfer([at % 3, at % 5], { timeout: '20s' }))
  }
  scene.boundLogs(2_048)
  await transfer()
  await scene.pass(1_000)
  for (const node of [leader, ...scene.others(leader)]) {
    scene.recorder.upgrade(node.id)
    node.crash('killed')
    if (node === leader) node.disk.states.clear()
    node.start()
    await transfer()
    await scene.awaitConvergence()
  }
  await scene.pass(3_000)
  t.ok(leader.snapshots > 0, 'a state was replaced')
  t.strictSame(mirror.rows, new Map(await scene.end(query.scan())))
  t.ok(mirror.batches > 80)
  stop.abort()
  await scene.end(following)
  await scene.finish()
})

t.test('a replica that cannot read a previous value tries again, and ends with the same history', async t => {
  const scene = new DefinedScenario(bankWith('1d'))
  const follower = scene.others(await scene.elect())[0]!
  const { call } = scene.connect()
  await scene.end(call.transfer([1, 2]))
  await scene.awaitConvergence()
  const run = follower.node
  const { prototype } = StoredTable
  const { borrow } = prototype
  let failures = 0
  // The changeset has changed the accounts when it reaches the hold.
  t.intercept(prototype, 'borrow', {
    value(this: StoredTable, key: string) {
      const isOfFollower = scene.cluster.world.activeProcess === follower.processRun
      if (isOfFollower && key.startsWith('rholds') && failures++ < 2)
        throw new FailedRead(new StrettoError('UNAVAILABLE', 'the disk is busy'))
      return borrow.call(this, key)
    }
  })
  await scene.end(Promise.all([call.transfer([2, 1]), call.transfer([1, 3])]))
  await scene.finish()
  t.ok(failures > 2 && follower.node === run, 'the node has not restarted')
})

t.test('the history waits for a connected member of the previous release, but not for an absent one', async t => {
  const scene = new DefinedScenario(bankWith('1d'))
  const old = scene.cluster.nodes[2]!
  old.crash('killed')
  Object.assign(old.parts, { protocol: [protocolRange[0] - 1, protocolRange[0]] })
  old.start()
  await scene.elect()
  const { call, history } = scene.connect(scene.cluster.nodes[0])
  await scene.end(call.transfer([1, 2]))
  const held = { code: 'BAD_REQUEST', message: /the member n3 runs stretto [\d.]+: upgrade it/ }
  await t.rejects(scene.end(history('accounts', 1).since()), held)
  old.crash('killed')
  await scene.elect(scene.others(old))
  await scene.pass(2_000)
  t.type(await scene.end(history('accounts', 1).since()), Date)
})

t.test('a leader that is cut off does not begin, because the others may run the previous release', t => {
  const members = ['n1', 'n2', 'n3'].map(id => ({ id, key: id }))
  const membership = { members, voters: ['n1', 'n2', 'n3'], outgoing: null }
  const obstacleWith = (...keys: string[]) => {
    const peers = new Map(keys.map(key => [key, { protocol: protocolRange }]))
    return upgradeObstacle({ raft: { status: { self: 'n1', membership } }, peers } as never)
  }
  t.strictSame([obstacleWith(), obstacleWith('n2')], ['this node is not connected to a majority of the voters', null])
  t.end()
})
