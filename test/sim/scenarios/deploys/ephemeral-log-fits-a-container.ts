// A client overwrites a small state again and again, on a node with the limits that `--ephemeral` has by default.
import { tmpdir } from 'node:os'
import { locateNode } from '../../../../lib/server/locate-node.ts'
import { ActiveLimits } from '../../../../lib/server/maintenance/active-limits.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

const MiB = 1_048_576

export async function scenario(): Promise<void> {
  const options = await locateNode({ flags: { ephemeral: true }, env: {}, directory: tmpdir() })
  const active = new ActiveLimits(options)
  active.applyOptions(options, 'ample')
  await checkSite(async site => {
    const instance = await site.start()
    const { logBytesMax, flushLogBytes } = active.limits
    Object.assign(instance.node.limits, { logBytesMax, flushLogBytes })
    const value = 'x'.repeat(MiB / 2)
    await site.call(instance, async db => {
      for (let count = 0; count < 180; count++, await site.fleet.pass(50)) await db.put('key', value)
    })
    await site.fleet.pass(5_000)
    const { bytes } = instance.node.log!
    check(bytes < 80 * MiB, 'IL13', () => `the log of an ephemeral node takes ${Math.round(bytes / MiB)} MiB`)
  })
}
