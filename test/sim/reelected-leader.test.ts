// A leader that is elected again works as fast as in its first term, although it has refused commands at each loss.
import { t } from 'tap'
import { onTestbed } from '../tools/scoreboard/testbed/testbed.ts'
import { startWorkingMachine } from '../tools/scoreboard/testbed/working-machine.ts'

const [commandMs, burstSize] = [20, 20]

for (const kind of ['deterministic', 'defined'] as const) {
  t.test(`the commands of a ${kind} machine`, async t => {
    await onTestbed({}, async testbed => {
      const { command } = await (await startWorkingMachine(testbed, kind))('A')
      const { cluster, leader } = testbed
      const burst = () => Promise.allSettled(Array.from({ length: burstSize }, () => command(commandMs)))
      const timeOfBurst = async (): Promise<number> => {
        const begun = testbed.now
        const failures = (await burst()).filter(({ status }) => status === 'rejected')
        t.strictSame(failures, [])
        return testbed.now - begun
      }
      // The first burst shows the node what a command costs.
      await burst()
      const firstMs = await timeOfBurst()
      const others = cluster.nodes.filter(node => node !== leader).map(({ id }) => id)
      for (const loss of [1, 2, 3]) {
        const cuts = [cluster.links.cut([leader.id], others), cluster.links.cut(others, [leader.id])]
        await burst()
        await testbed.until(() => cluster.leader !== null && cluster.leader !== leader)
        for (const lift of cuts) lift()
        await testbed.sleep(2_000)
        testbed.leader.node!.transferLeadership(leader.key)
        await testbed.until(() => cluster.leader === leader)
        await testbed.sleep(2_000)
        const ms = await timeOfBurst()
        t.ok(ms <= 1.25 * firstMs, `after loss ${loss}, a burst takes ${ms} ms, and at first ${firstMs} ms`)
      }
      return {}
    })(1)
  })
}
