// The leader acknowledges a write that one follower has stored, and is killed with the other follower before anyone
// else learns of the commit. Then the same happens to a follower whose last record a later leader has replaced.
import { Client } from '../../../../lib/client/kv-client.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { SimulatedCaller } from '../../../../lib/sim/workload/workload.ts'
import { firstRelease, type Instance } from '../../../helpers/sim/platform/instance.ts'
import { checkSite, type Site } from '../../../helpers/sim/platform/site.ts'

export async function scenario(): Promise<void> {
  await checkSite(async site => {
    const { fleet } = site
    const [leader, survivor, lost] = await threeVoters(site)
    fleet.cluster.links.cut([leader.node.host], [lost.node.host])
    const { revision } = await site.call(leader, db =>
      db.put('acknowledged', '').finally(() => [leader, lost].forEach(each => fleet.vanish(each)))
    )
    const { commit, last } = survivor.node.node!.raft.status
    check(commit < last.index, 'IL5', () => 'the survivor knows of the commit, so this scenario tests nothing')
    const entry = await site.call(await awaitRestore(site), db => db.get('acknowledged'))
    check(entry?.modRevision === revision, 'ID9', () => `the write of revision ${revision} is lost, or has another one`)
  })
  await checkSite(async site => {
    const { fleet } = site
    const [survivor, ...others] = await threeVoters(site)
    const hosts = others.map(({ node }) => node.host)
    fleet.cluster.links.cut([survivor.node.host], hosts)
    fleet.cluster.links.cut(hosts, [survivor.node.host])
    const { parts } = new SimulatedCaller(fleet.cluster, 1)
    // These are more records than the next leader writes.
    for (let count = 0; count < 40; count++, await fleet.pass(5)) {
      const stale = new Client({ ...parts, learnsMembers: false }, [`ws://${survivor.address}`], { timeout: 200 })
      stale.put('replaced', '').catch(() => {})
      void stale.close()
    }
    await fleet.pass(3_000)
    await site.call(others[0], db => db.put('acknowledged', ''))
    await fleet.pass(5_000)
    const isLonger = survivor.node.log!.tail.index > others[0].node.log!.tail.index
    check(isLonger, 'IL5', () => 'the survivor has the shorter log, so this scenario tests nothing')
    for (const each of others) fleet.vanish(each)
    const next = await awaitRestore(site)
    await site.expect(next, 'acknowledged')
    check((await site.call(next, db => db.get('replaced'))) === null, 'ID9', () => 'a replaced write is restored')
  })
}

/** The leader comes first. */
async function threeVoters(site: Site): Promise<[Instance, Instance, Instance]> {
  const instances: [Instance, Instance, Instance] = [await site.start(), await site.start(), await site.start()]
  await site.fleet.pass(5_000)
  return instances.sort(
    (a, b) => Number(b.node === site.fleet.cluster.leader) - Number(a.node === site.fleet.cluster.leader)
  )
}

async function awaitRestore(site: Site): Promise<Instance> {
  const next = await site.fleet.create(firstRelease)
  await site.until('the backup is restored', () => site.fleet.restores > 0 && next.wasReady)
  return next
}
