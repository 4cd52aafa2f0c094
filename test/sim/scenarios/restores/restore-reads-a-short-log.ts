// An instance with a small state writes an object for each write, and restarts in between. The next instance must not
// have to read all these objects.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

const writesInEachRun = 550

export function scenario(): Promise<void> {
  return checkSite(
    async site => {
      const instance = await site.start()
      const write = (): Promise<void> =>
        site.call(instance, async db => {
          for (let count = 0; count < writesInEachRun; count++) await db.put('key', '')
        })
      await write()
      instance.node.crash('killed')
      instance.start()
      await site.until('the instance is ready again', () => instance.wasReady)
      await write()
      await site.stop(instance)
      let reads = 0
      site.bucket.onRequest = ({ method, key }) => {
        if (method === 'GET' && key.includes('/log/')) reads++
        return 0
      }
      await site.expect(await site.start(), 'key')
      check(reads < writesInEachRun, 'IL12', () => `the restore has read ${reads} objects of the log`)
    },
    { waitsForCopy: true }
  )
}
