// The leader soon removes an ephemeral instance that has announced its stop, and no other absent member.
import { t } from 'tap'
import { erasureDueMark, hasMark } from '../../lib/backup/lease/directory-marks.ts'
import type { Instance } from '../helpers/sim/platform/instance.ts'
import { checkSite, type Site } from '../helpers/sim/platform/site.ts'

async function start(site: Site, count: number): Promise<Instance[]> {
  const started: Instance[] = []
  while (started.length < count) started.push(await site.start())
  return started
}

const idsOf = (instances: readonly Instance[]): string[] => instances.map(({ node }) => node.id)

function membersOf({ fleet }: Site): string[] {
  const { members = [] } = fleet.cluster.leader?.node!.raft.status.membership ?? {}
  return members.map(({ id, isRetired }) => (isRetired ? `${id} retired` : id))
}

t.test('a deploy leaves no old voter or learner behind, even if the new leader then crashes', async t => {
  for (const seed of [1, 2, 3]) {
    const deploy = async (site: Site): Promise<void> => {
      const { fleet } = site
      const [old, next] = [await start(site, 4), await start(site, 3)]
      fleet.terminate(old)
      await site.until('the old ones have ended', () => old.every(({ isRunning }) => !isRunning))
      fleet.crash(next.find(({ node }) => node === fleet.cluster.leader)!, 500)
      await fleet.pass(8_000)
      t.strictSame(membersOf(site), idsOf(next))
    }
    await checkSite(deploy, { seed })
  }
})

t.test('after the end of a cluster, only its last voter cannot have missed an erasure', async t => {
  for (const at of [0, 1]) {
    const stopAndReturn = async (site: Site): Promise<void> => {
      const all = await start(site, 2)
      const restarts = []
      for (const instance of all) {
        restarts.push(site.fleet.shelve(instance))
        await site.until('its end', () => !instance.isRunning)
      }
      restarts[at]!()
      await site.until('the restore', () => all[at]!.isRunning && all[at]!.readiness.ready)
      t.equal(await hasMark(all[at]!.node.runtime!.directory, erasureDueMark), at === 0)
    }
    await checkSite(stopAndReturn)
  }
})

t.test('an instance that returns in time is no longer retired, and a later one joins again', t =>
  checkSite(async site => {
    const { fleet } = site
    const all = await start(site, 4)
    const learner = all[3]!
    await site.call(all[0]!, db => db.cluster.addMember(learner.node.id, learner.address, { learner: true }))
    const owesErasure = () => hasMark(learner.node.runtime!.directory, erasureDueMark)
    for (const isLate of [false, true]) {
      const restart = fleet.shelve(learner)
      await fleet.pass(isLate ? 5_000 : 1_000)
      t.strictSame(membersOf(site).slice(3), isLate ? [] : [`${learner.node.id} retired`])
      restart()
      await fleet.pass(8_000)
      t.strictSame([membersOf(site), learner.readiness.ready, await owesErasure()], [idsOf(all), true, isLate])
    }
    t.ok(fleet.cluster.leader!.node!.raft.status.membership.members[3]!.staysLearner)
    fleet.vanish(learner)
    await fleet.pass(20_000)
    t.strictSame(membersOf(site), idsOf(all), 'silence alone retires nobody')
  })
)
