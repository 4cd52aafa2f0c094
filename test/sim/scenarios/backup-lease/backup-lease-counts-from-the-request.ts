// The only instance renews its lease, and is suspended before it gets the answer that there is no later generation.
// That answer is outdated when the instance wakes, because another one has taken the backup over in the meantime.
import { ownerDirectory } from '../../../../lib/backup/objects/object-names.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

const suspensionMs = 60_000

export function scenario(): Promise<void> {
  return checkSite(async site => {
    const { fleet, bucket } = site
    const first = await site.start()
    await site.call(first, db => db.put('key', 'old'))
    await fleet.pass(10_000)
    let wakesAt: number | null = null
    bucket.onRequest = ({ method, key }) => {
      if (wakesAt !== null || method !== 'GET' || !key.startsWith(`${ownerDirectory}/`)) return 0
      wakesAt = fleet.cluster.world.now + suspensionMs
      fleet.suspend(first, suspensionMs, true)
      return 0
    }
    await site.until('the instance renews its lease', () => wakesAt !== null)
    const second = await site.start()
    await site.call(second, db => db.put('key', 'new'))
    // Neither the bucket nor DNS tells the woken instance of its successor, so only its lease can stop it.
    bucket.cutHosts.add(first.node.host)
    fleet.unlist(second, 2 * suspensionMs)
    check(fleet.cluster.world.now < wakesAt!, 'IL1', () => 'the takeover has lasted longer than the suspension')
    await fleet.pass(wakesAt! - fleet.cluster.world.now)
    const isAcknowledged = await site.call(first, db =>
      db.put('key', 'late').then(
        () => true,
        () => false
      )
    )
    check(!isAcknowledged, 'IB3', () => 'the woken instance acknowledges a write beside its successor')
  })
}
