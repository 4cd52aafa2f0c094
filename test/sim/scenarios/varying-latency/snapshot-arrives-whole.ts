// The window of a snapshot follows the time that the answers to its chunks take.
import { checkResult, countTo, underVaryingLatency } from '../../../helpers/sim/varying-latency.ts'

export function scenario(): Promise<void> {
  return underVaryingLatency(async (testbed, within) => {
    await testbed.start()
    const db = await testbed.connect()
    const lagging = testbed.nodeIn('C')
    const last = lagging.log!.tail.index
    lagging.crash('killed')
    for (const { limits } of testbed.cluster.nodes) Object.assign(limits, { logBytesMax: 4_096, flushAfterMs: 200 })
    const values = countTo(64).map(id => String(id).padEnd(262_144, 'x'))
    for (const [at, value] of values.entries()) await db.put(`k/${100 + at}`, value)
    await testbed.until(() => testbed.leader.log!.base.index > last + 60)
    await within(45, () => {
      lagging.start()
      return testbed.until(() => lagging.machine?.revision() === testbed.leader.machine!.revision())
    })
    const stored = await (await testbed.connect('c')).range({ prefix: 'k/', consistency: 'stale' }).toArray()
    checkResult('the snapshots', lagging.snapshots, 1)
    checkResult('the intact values', stored.filter(({ value }, at) => value === values[at]).length, values.length)
  })
}
