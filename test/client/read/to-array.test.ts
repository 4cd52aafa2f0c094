// `toArray` takes the entries that have arrived all at once, and must still end as a loop over the range does.
import { t } from 'tap'
import { concurrently } from '../../tools/scoreboard/testbed/load.ts'
import { onStore } from '../../tools/scoreboard/testbed/testbed.ts'

void t.test('toArray returns the remaining entries of all pages, or fails as a whole', async t => {
  await onStore({ nodes: 'A' }, async testbed => {
    const db = await testbed.connect()
    const keys = Array.from({ length: 300 }, (_, at) => `k${1_000 + at}`)
    await concurrently(keys.length, at => db.put(keys[at]!, JSON.stringify('x'.repeat(10_000))))

    const begun = db.range({ prefix: 'k' })
    await begun.next()
    t.strictSame(
      (await begun.toArray()).map(({ key }) => key),
      keys.slice(1)
    )

    const [controller, reason] = [new AbortController(), new Error('no longer wanted')]
    const arrived = db.range({ prefix: 'k', limit: 3, signal: controller.signal })
    await arrived.next()
    await testbed.sleep(100)
    controller.abort(reason)
    await t.rejects(arrived.toArray(), reason, 'the signal has aborted after all entries had arrived')

    await db.put(keys.at(-1)!, 'no JSON')
    await t.rejects(db.sub('', 'json').range({ prefix: 'k' }).toArray(), { message: /k1299/ })
    return {}
  })(1)
})
