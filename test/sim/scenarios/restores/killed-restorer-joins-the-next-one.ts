// An instance is killed when it has restored its log, and before it has stored its cluster id. Another instance begins
// the cluster. The first one then returns with its data directory, and must join in spite of that log.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { firstRelease } from '../../../helpers/sim/platform/instance.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

const downMs = 100_000

export function scenario(): Promise<void> {
  return checkSite(async site => {
    const { fleet } = site
    const first = await site.start()
    await site.call(first, db => db.put('kept', ''))
    await site.stop(first)
    const restorer = await fleet.create(firstRelease)
    while (!restorer.hasRestored) await fleet.pass(0.2)
    fleet.crash(restorer, downMs)
    check(restorer.node.durable.metadata?.clusterId == null, 'IL5', () => 'the kill is too late to test anything')
    fleet.unlist(restorer, downMs)
    await site.start()
    await site.until('the first restorer is ready', () => restorer.wasReady, downMs)
    await site.expect(restorer, 'kept')
  })
}
