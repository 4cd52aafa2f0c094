// The last instance stops, and the upload of its last write gets no answer.
import { checkSite } from '../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  return checkSite(async site => {
    const instance = await site.start()
    await site.call(instance, db => db.put('last', ''))
    let requests = 0
    site.bucket.onRequest = ({ method, key }) =>
      method === 'PUT' && key.includes('/log/') && requests++ === 0 ? 86_400_000 : 0
    await site.stop(instance)
    await site.expect(await site.start(), 'last')
  })
}
