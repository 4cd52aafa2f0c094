// An idle cluster has three voters and two learners.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  return checkSite(async site => {
    const { fleet, bucket } = site
    for (let count = 0; count < 5; count++) await site.start()
    await fleet.pass(5_000)
    const hosts = new Set<string>()
    bucket.onRequest = (_, host) => {
      hosts.add(host)
      return 0
    }
    await fleet.pass(10_000)
    check(hosts.size === 3, 'IL11', () => `${hosts.size} instances send requests to the bucket`)
  })
}
