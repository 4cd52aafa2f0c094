// The only voter stops and passes its vote on. The request with which its successor takes the lease gets no answer.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

const waitMsMax = 1_500

export function scenario(): Promise<void> {
  return checkSite(async site => {
    const { world } = site.fleet.cluster
    const old = await site.start()
    const successor = await site.start()
    let sentAt = 0
    site.bucket.onRequest = ({ method, key }, host) => {
      if (sentAt > 0 || method !== 'PUT' || !key.endsWith('/head') || !host.startsWith(successor.node.id)) return 0
      sentAt = world.now
      return 86_400_000
    }
    site.fleet.terminate([old])
    await site.until('the successor writes the head', () => sentAt > 0)
    await site.call(successor, db => db.put('key', ''))
    const waitMs = Math.round(world.now - sentAt)
    check(waitMs < waitMsMax, 'IL1', () => `a write has waited ${waitMs} ms for the lease`)
  })
}
