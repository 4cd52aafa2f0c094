// Bursts of writes and reads exceed the windows of the client and the node, which follow the latency.
import { checkResult, countTo, underVaryingLatency } from '../../../helpers/sim/varying-latency.ts'

export function scenario(): Promise<void> {
  return underVaryingLatency(async (testbed, within) => {
    await testbed.start()
    const db = await testbed.connect('B')
    const numbers = countTo(1_500)
    await within(45, async () => {
      for (const burst of countTo(5)) {
        const writes = await Promise.all(numbers.map(number => db.put(`key${number}`, `${burst} ${number}`)))
        checkResult(
          'the order of the writes',
          writes.map(({ revision }) => revision - writes[0]!.revision + 1),
          numbers
        )
        const reads = await Promise.all(numbers.map(number => db.get(`key${number}`)))
        checkResult(
          'the values',
          reads.map(entry => entry?.value),
          numbers.map(number => `${burst} ${number}`)
        )
      }
    })
  })
}
