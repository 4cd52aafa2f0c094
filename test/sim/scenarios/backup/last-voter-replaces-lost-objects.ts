// Objects are removed from the bucket, and the last instance stops before its next regular check. Its heartbeats have
// meanwhile written a head that promises them.
import { ownerName } from '../../../../lib/backup/objects/object-names.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

const losses = [
  { pattern: /./, stopsAfterMs: 0 },
  { pattern: /./, stopsAfterMs: 5_000 },
  { pattern: /\/state\//, stopsAfterMs: 5_000 },
  { pattern: /\/log\//, stopsAfterMs: 5_000 }
]

export async function scenario(): Promise<void> {
  for (const isRestored of [false, true]) {
    for (const { pattern, stopsAfterMs } of losses) {
      await checkSite(async site => {
        const { objects } = site.bucket
        if (isRestored) await site.stop(await site.start())
        const instance = await site.start()
        await site.fleet.pass(5_000)
        await site.call(instance, db => db.put('before', ''))
        await site.fleet.pass(10_000)
        for (const name of objects.keys()) if (pattern.test(name)) objects.delete(name)
        await site.call(instance, db => db.put('after', ''))
        await site.fleet.pass(stopsAfterMs)
        await site.stop(instance)
        const next = await site.start()
        await site.expect(next, 'before')
        await site.expect(next, 'after')
      })
    }
  }
  await emptyBeforeFullBackup()
}

/** The generation continues its parent, so only the loss of its record shows that the parent is lost too. */
function emptyBeforeFullBackup(): Promise<void> {
  return checkSite(async site => {
    const { bucket } = site
    await site.stop(await site.start())
    // The full backup hangs until the node has missed the record.
    let hasMissedRecord = false
    bucket.onRequest = ({ method, key }) => {
      if (method === 'GET' && key === ownerName(2) && !bucket.objects.has(ownerName(1))) hasMissedRecord = true
      return method === 'PUT' && key.includes('/state/') && !hasMissedRecord ? 3_600_000 : 0
    }
    const instance = await site.start()
    await site.call(instance, db => db.put('before', ''))
    await site.fleet.pass(1_000)
    bucket.objects.clear()
    await site.stop(instance)
    await site.expect(await site.start(), 'before')
  })
}
