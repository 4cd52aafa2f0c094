// A backlog of the timers of a `jsonMachine` needs few commits over a distance, and calls still overtake it.
import { t } from 'tap'
import { jsonClient } from '../../lib/client/machine/json-client.ts'
import { type JsonMachine, jsonMachine, type TaskContext } from '../../lib/deterministic/json-machine.ts'
import { timer } from '../../lib/machine/machine.ts'
import { Load } from '../tools/scoreboard/testbed/load.ts'
import { onTestbed } from '../tools/scoreboard/testbed/testbed.ts'

const state = { bell: timer<number>() }

/** Returns in how many records the timers have run, and the longest wait of a caller beside them. */
async function drain(count: number, ruleMs: (key: number) => number, roundTripMs: number) {
  const [keys, records] = [new Set<number>(), new Set<number>()]
  let waitMs = 0
  await onTestbed({ roundTripMs }, async testbed => {
    const apply = (timers: number, context: TaskContext<typeof state>): void => {
      for (let key = 0; key < timers; key++) context.state.bell.after(key, key < 400 ? 0 : 1)
    }
    const bell = ({ index }: { readonly index: number }, key: number): void => {
      testbed.cpu.spend(ruleMs(key))
      keys.add(key)
      records.add(index)
    }
    await testbed.start(() => jsonMachine({ apply, query() {}, save() {}, load() {} }, { state, timers: { bell } }))
    const { propose } = jsonClient<JsonMachine>(await testbed.connectChannel('A'))
    await propose(count)
    const load = new Load(testbed).callers(1, () => propose(0), 50)
    await testbed.until(() => keys.size === count)
    waitMs = (await load.stop()).waitMs(1)
    return {}
  })(1)
  return { records: records.size, waitMs }
}

for (const [count, ruleMs, roundTripMs, recordsMax, waitMsMax] of [
  [200, 5, 150, 18, 400],
  [100, 0, 150, 5, 200],
  [200, 5, 1, 60, 100],
  [30, 100, 1, 30, 250],
  [30, 100, 150, 30, 600]
] as const)
  t.test(`${count} rules of ${ruleMs} ms, with round trips of ${roundTripMs} ms`, async t => {
    const { records, waitMs } = await drain(count, () => ruleMs, roundTripMs)
    t.ok(records <= recordsMax, `${records} records`)
    t.ok(waitMs <= waitMsMax, `a call has waited for ${waitMs} ms`)
  })

t.test('calls wait only briefly when a rule turns ten times as slow', async t => {
  const { waitMs } = await drain(600, key => (key < 400 ? 2 : 20), 80)
  t.ok(waitMs <= 800, `a call has waited for ${waitMs} ms`)
})
