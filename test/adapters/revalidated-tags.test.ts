// When an instance of Next.js may believe that it knows all revalidated tags.
import { PassThrough } from 'node:stream'
import { setImmediate as turn } from 'node:timers/promises'
import { t } from 'tap'
import { RevalidatedTags } from '../../lib/adapters/next/revalidated-tags.ts'

t.test('progress that has waited during a pause of the process does not count as the present', async t => {
  let now = 1_000
  t.capture(performance, 'now', () => now)
  const batches = new PassThrough({ objectMode: true })
  const store = { watch: () => batches, read: async () => ({ revision: 7 }) }
  const applied: string[] = []
  const tags = new RevalidatedTags(
    () => ({ sub: () => store }) as never,
    'tags/',
    tag => applied.push(tag)
  )
  const isCurrentAfter = async (batch: object): Promise<boolean> => {
    batches.write({ changes: [], ...batch })
    await turn()
    return tags.isCurrent
  }
  t.equal(tags.isCurrent, false)
  t.equal(await isCurrentAfter({ revision: 5, synced: true }), true)

  now += 4_000
  t.equal(await isCurrentAfter({ revision: 5 }), false)
  const entry = { key: 'products', modRevision: 7, value: null }
  t.equal(await isCurrentAfter({ revision: 7, changes: [{ entry }] }), true)
  t.same(applied, ['products'])
})
