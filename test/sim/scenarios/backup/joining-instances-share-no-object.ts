// Sixteen instances join one node at once, and the bucket accepts one write a second to an object.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { firstRelease } from '../../../helpers/sim/platform/instance.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  return checkSite(
    async site => {
      const { fleet, bucket } = site
      await site.start()
      bucket.writeIntervalMs = 1_000
      const writers = new Map<string, Set<string>>()
      bucket.onRequest = ({ method, key }, host) => {
        if (method === 'PUT') writers.set(key, (writers.get(key) ?? new Set<string>()).add(host))
        return 0
      }
      for (let count = 0; count < 16; count++) await fleet.create(firstRelease)
      await site.until('all instances are ready', () => fleet.instances.every(({ wasReady }) => wasReady), 30_000)
      for (const [key, { size }] of writers) check(size <= 3, 'IL11', () => `${size} instances write ${key}`)
    },
    { isEmbedded: true }
  )
}
