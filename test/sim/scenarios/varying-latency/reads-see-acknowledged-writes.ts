// Read rounds overlap while the voters are far, and clients move their reads to the node that seems nearest.
import type { Client } from '../../../../lib/client/kv-client.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { checkResult, countTo, underVaryingLatency } from '../../../helpers/sim/varying-latency.ts'

export function scenario(): Promise<void> {
  return underVaryingLatency(async (testbed, within) => {
    await testbed.start()
    const [writer, ...readers] = await Promise.all(Array.from('AAAbC', place => testbed.connect(place)))
    let acknowledged = (await writer!.increment('count')).value
    const write = async (): Promise<void> => {
      while (acknowledged < 25) acknowledged = (await writer!.increment('count')).value
    }
    const readAtLeast = async (db: Client, least: number, consistency: 'linearizable' | 'session'): Promise<number> => {
      const found = Number((await db.get('count', { consistency }))?.value)
      check(found >= least, 'IK1', () => `a ${consistency} read returns ${found} after ${least}`)
      return found
    }
    const read = async (db: Client): Promise<void> => {
      for (const _ of countTo(15)) await readAtLeast(db, await readAtLeast(db, acknowledged, 'linearizable'), 'session')
    }
    await within(55, () => Promise.all([write(), ...readers.map(read)]))
    checkResult('the count', (await writer!.get('count'))?.value, '25')
  })
}
