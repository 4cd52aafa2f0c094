// The last instance stops, and the upload of its last write gets no answer. Meanwhile its client sends another write.
import { checkSite } from '../../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  return checkSite(async site => {
    const instance = await site.start()
    let requests = 0
    await site.call(instance, async db => {
      await db.put('last', '')
      site.bucket.onRequest = ({ method, key }) =>
        method === 'PUT' && key.includes('/log/') && requests++ === 0 ? 86_400_000 : 0
      const stopped = site.stop(instance)
      await site.until('the last upload has begun', () => requests > 0 && instance.isStopped)
      await site.fleet.pass(500)
      await Promise.all([stopped, db.put('too late', '').catch(() => {})])
    })
    await site.expect(await site.start(), 'last')
  })
}
