// Two instances that cannot reach each other start on a closed backup, whose restore takes longer than a takeover.

import { ownerName } from '../../../../lib/backup/objects/object-names.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { firstRelease } from '../../../helpers/sim/platform/instance.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  return checkSite(
    async site => {
      const { fleet, bucket } = site
      await site.stop(await site.start())
      bucket.onRequest = ({ method, key }) => (method === 'GET' && key.includes('/state/') ? 25_000 : 0)
      const both = [await fleet.create(firstRelease), await fleet.create(firstRelease)]
      await site.until('one instance is ready', () => both.some(({ wasReady }) => wasReady))
      check(!bucket.objects.has(ownerName(3)), 'IL1', () => 'the backup was taken from an instance that restores it')
    },
    { isIsolated: true }
  )
}
