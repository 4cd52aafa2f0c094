// The pages of a rewrite grow and shrink with the round trip.
import * as v from 'valibot'
import { createCollection } from '../../../../lib/collection/collection.ts'
import { checkResult, countTo, underVaryingLatency } from '../../../helpers/sim/varying-latency.ts'

export function scenario(): Promise<void> {
  return underVaryingLatency(async (testbed, within) => {
    await testbed.start()
    const db = await testbed.connect('B')
    const ids = countTo(1_500)
    await Promise.all(ids.map(id => db.put(`users/${10_000 + id}`, JSON.stringify({ id }))))
    const users = createCollection(db, 'users/', v.object({ id: v.number(), plan: v.optional(v.string(), 'free') }))
    const report = await within(45, () => users.rewrite())
    checkResult('the report', report, { checked: ids.length, rewritten: ids.length })
    const stored = (await db.range({ prefix: 'users/' }).toArray()).map(({ value }) => value)
    checkResult(
      'the records',
      stored,
      ids.map(id => JSON.stringify({ id, plan: 'free' }))
    )
  })
}
