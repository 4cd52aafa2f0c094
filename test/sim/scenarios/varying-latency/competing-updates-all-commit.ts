// The turns of competing updates are planned from the duration of earlier commits.
import { checkResult, countTo, underVaryingLatency } from '../../../helpers/sim/varying-latency.ts'

export function scenario(): Promise<void> {
  return underVaryingLatency(async (testbed, within) => {
    await testbed.start()
    const clients = await Promise.all(Array.from('AbC', place => testbed.connect(place)))
    const outcomes: unknown[] = []
    const sell = async (caller: number): Promise<void> => {
      for (const _ of countTo(4)) {
        const call = clients[caller % clients.length]!.update('sold', sold => String(Number(sold) + 1))
        outcomes.push(await call.then(({ value }) => Number(value), String))
      }
    }
    await within(60, () => Promise.all(countTo(24).map(sell)))
    checkResult('the outcomes', new Set(outcomes), new Set(countTo(96)))
    checkResult('the count', (await clients[0]!.get('sold'))?.value, '96')
  })
}
