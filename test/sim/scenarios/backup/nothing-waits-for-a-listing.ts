// Each write of an instance with `waitForBackup` is an object. The bucket lists few names per page, and slowly, so that
// a listing of a hundred objects takes as long as one of many thousands. Neither a write nor the stop may wait for it.
import { usualPace } from '../../../../lib/backup/pace.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

const objects = 60
const pageKeys = 5
const pageMs = 300
/** A complete listing takes 8 s or more. */
const waitMsMax = 4_000

export function scenario(): Promise<void> {
  return checkSite(
    async site => {
      const { bucket, fleet } = site
      const { world } = fleet.cluster
      const promptly = async (what: string, work: () => Promise<unknown>, moreMs = 0): Promise<void> => {
        const since = world.now
        const isDone = await work().then(
          () => true,
          () => false
        )
        const ms = Math.round(world.now - since)
        check(
          isDone && ms < waitMsMax + moreMs,
          'IL12',
          () => `${what} has ${isDone ? 'taken' : 'failed after'} ${ms} ms`
        )
      }
      const instance = await site.start()
      await site.call(instance, async db => {
        for (let count = 0; count < objects; count++) await db.put('early', '')
        let pages = 0
        bucket.pageKeys = pageKeys
        bucket.onRequest = ({ query }) => (query === undefined ? 0 : pageMs)
        // The uploads go on while the answer to the last page is on its way.
        bucket.transferMsOf = ({ query }) => {
          if (query?.['continuation-token'] === undefined) return 0
          pages++
          return 1.5 * pageMs
        }
        await fleet.pass(usualPace.checkMs - 10_000)
        for (const end = world.now + 60_000; world.now < end; await fleet.pass(pageMs))
          await promptly('a write', () => db.put('regular', ''))
        check(pages >= objects / pageKeys, 'ID7', () => 'the leader has not listed its objects')

        // The store gives an upload up after 3 s at most.
        const outageMs = 3_500
        bucket.isAway = true
        world.after(outageMs, null, () => (bucket.isAway = false))
        await promptly('a write during a fault', () => db.put('late', '', { timeout: '30s' }), outageMs)
      })
      fleet.terminate([instance])
      const isClosed = (): boolean => [...bucket.objects.keys()].some(name => name.endsWith('/last-head'))
      const signalMsMax = 3_000
      await promptly('the stop', () => site.until('the backup is closed', isClosed, 2 * waitMsMax), signalMsMax)
      bucket.pageKeys = 1_000
      await site.stop()
      await site.expect(await site.start(), 'late')
    },
    { waitsForCopy: true }
  )
}
