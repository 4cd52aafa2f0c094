// `automaticVersionMax` keeps the way back open, and `versionMin` keeps a release from executing older commands.
import { t } from 'tap'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { DeployedService } from '../../helpers/sim/deployed-service.ts'

const first = { fare: () => 2 }
const both = { version: 2, automaticVersionMax: 1, fare: (version: number) => (version >= 2 ? 3 : 2) }
const last = { version: 2, versionMin: 2, fare: () => 3 }
const missingRules = /commands of machine version 1 remain to be executed.*`versionMin` 2: run one with the older rules/

t.test('a held version rises only on demand, and the previous release returns until then', async t => {
  const service = new DeployedService({ voters: 3 })
  await service.begin(first)
  await service.deploy(both)
  await service.pass(60_000)
  t.same([await service.ride(), service.versions.inForce], [2, 1])
  await service.deploy(first)
  t.same([await service.ride(), service.counts.commands], [4, 6])
  await service.deploy(both)
  await service.raise(2)
  t.equal(await service.ride(), 7)
})

t.test('a new cluster begins under the held version, without a warning', async t => {
  const service = new DeployedService({ voters: 3 })
  await service.begin(both)
  t.equal(await service.ride(), 2)
  await service.pass(5_000)
  t.strictSame(service.linesWith(/new cluster/), [])
})

t.test('a node executes no command below versionMin, and leaves its data to the release that can', async t => {
  const service = new DeployedService()
  await service.begin(first)
  await service.ride()
  const node = service.leader
  node.crash('killed')
  const counts = { ...service.counts }
  service.start(node, last)
  await service.pass(180_000)
  t.match(node.node!.forCluster.stateObstacle, missingRules)
  await t.rejects(service.sum())
  await service.stop(node)
  t.strictSame(service.counts, counts, 'it has executed and saved nothing')
  t.equal(service.linesWith(missingRules).length, 1, 'it has tried no rebuild')
  service.start(node, first)
  t.equal(await service.sum(), 2)
})

t.test('a corrupt state is not rebuilt again and again from a log with older commands', async t => {
  const service = new DeployedService()
  await service.begin(first)
  await service.ride()
  await service.deploy(last)
  t.equal(await service.ride(), 5, 'after an orderly stop, a single node needs no older rules')
  service.leader.node!.reportStateCorruption(new StrettoError('CORRUPT', 'a checksum is wrong'))
  await service.pass(180_000)
  t.match(service.linesWith(/cannot be built from the log/), [missingRules])
  t.equal(service.linesWith(missingRules).length, 1)
})

t.test('the older rules must stay for an absent member, which then gets a snapshot instead of them', async t => {
  const service = new DeployedService({ voters: 3 })
  await service.begin(both)
  await service.ride()
  const absent = service.follower
  await service.stop(absent)
  await service.ride()
  await service.raise(2)
  t.same(service.versions.unsaved!.length, 3)
  await service.ride()
  await service.pass(10_000)
  t.match(service.versions, { needsOlderRules: true })
  t.strictSame(service.versions.unsaved, [absent.id])
  service.start(absent, last)
  await service.until(() => service.versions.needsOlderRules === false)
  t.same([absent.snapshots, absent.node!.forCluster.stateObstacle, await service.ride()], [1, null, 10])
})

t.test('a member refuses a snapshot below its versionMin', async t => {
  const service = new DeployedService({ voters: 3 })
  await service.begin(first)
  const early = service.follower
  await service.stop(early)
  await service.ride()
  service.start(early, last)
  await service.pass(30_000)
  t.match(early.node!.forCluster.stateObstacle, /the leader's snapshot is refused: commands of machine version 1/)
  t.same([early.snapshots, await service.ride()], [0, 4])
})

t.test('a leader below its versionMin hands over to a voter that has the rules', async t => {
  const service = new DeployedService({ voters: 3 })
  await service.begin(first)
  await service.ride()
  const early = service.follower
  await service.stop(early)
  service.start(early, last)
  await service.until(() => early.runtime?.hasCaughtUp === true)
  const { self } = early.node!.raft.status
  service.leader.node!.transferLeadership(self)
  await service.until(() => service.cluster.leader === early)
  await service.pass(10_000)
  t.not(service.leader, early)
  t.equal(await service.ride(), 4)
})

t.test('a restore with a release that lacks the rules of its commands serves nothing', async t => {
  const service = new DeployedService({ backup: 'continuous' })
  await service.begin(first)
  await service.pass(10_000)
  await service.ride()
  await service.pass(10_000)
  await service.begin(last)
  await t.rejects(service.sum())
  t.match(service.cluster.nodes[0]!.node!.forCluster.stateObstacle, missingRules)
  await service.begin(both)
  t.equal(await service.sum(), 2)
})
