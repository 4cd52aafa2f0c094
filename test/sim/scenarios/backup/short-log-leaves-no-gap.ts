// Between two regular uploads, a client writes several times as much as the log of an ephemeral instance holds. The
// bucket is fast enough, so the backup must get every record before compaction removes it.
import { followLog, listLogs, listStates } from '../../../../lib/backup/objects/catalog.ts'
import { readLineage } from '../../../../lib/backup/objects/lineage.ts'
import { realEnv } from '../../../../lib/base/process/real-env.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  return checkSite(async site => {
    const instance = await site.start()
    await site.fleet.pass(5_000)
    const value = 'x'.repeat(instance.node.limits.logBytesMax / 16)
    await site.call(instance, async db => {
      for (let count = 0; count < 200; count++, await site.fleet.pass(30)) await db.put('key', value)
    })
    const { applied } = instance.node.node!
    await site.stop(instance)
    const store = site.bucket.reader(realEnv())
    const generation = (await readLineage(store))[0]!
    const state = (await listStates(store, generation))[0]!
    const { index } = followLog(await listLogs(store, generation, state.index), state).at(-1) ?? state
    check(index >= applied, 'ID7', () => `the backup has a gap after record ${index} of ${applied}`)
  })
}
