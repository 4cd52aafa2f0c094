// The steps of a build overlap as far as the distance allows, while a client deletes records.
import { listIndexes } from '../../../../lib/collection/admin/index-admin.ts'
import { account, binaryOf, checkedIndexes, declareIndex } from '../../../helpers/cluster/indexed-accounts.ts'
import { checkResult, countTo, underVaryingLatency } from '../../../helpers/sim/varying-latency.ts'

export function scenario(): Promise<void> {
  return underVaryingLatency(async (testbed, within) => {
    await testbed.start()
    await testbed.activateIndexes()
    const db = await testbed.connect()
    await Promise.all(countTo(200).map(id => db.put(`a/${id}`, account(`${id}`))))
    await within(110, async () => {
      await declareIndex(db, 'a/', { stepWork: 1 })
      for (const id of countTo(10)) await db.delete(`a/${20 * id}`)
      while ((await listIndexes(binaryOf(db))).some(({ state }) => state !== 'ready')) await testbed.sleep(1)
    })
    checkResult('the index', (await checkedIndexes(db)).at(-1), { id: 2, entries: 190, findings: [] })
  })
}
