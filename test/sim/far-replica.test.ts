// An embedded store reads its own replica at any distance from the leader.
import { t } from 'tap'
import { onStore } from '../tools/scoreboard/testbed/testbed.ts'

for (const roundTripMs of [170, 210, 320]) {
  void t.test(`each read takes one round trip of ${roundTripMs} ms`, async t => {
    const scenario = onStore({ roundTripMs }, async testbed => {
      const db = await testbed.connect('b')
      await db.put('key', 'value')
      for (const read of [() => db.get('key'), () => db.range({ prefix: 'k' }).toArray()])
        t.equal(Math.round((await testbed.timed(read)) / roundTripMs), 1)
      return {}
    })
    await scenario(1)
  })
}
