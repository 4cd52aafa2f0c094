// A backlog of the timers of a `jsonMachine` needs few commits over a distance, and calls still overtake it.
import { t } from 'tap'
import { jsonClient } from '../../lib/client/machine/json-client.ts'
import { type JsonMachine, jsonMachine, type TaskContext } from '../../lib/deterministic/json-machine.ts'
import { timer } from '../../lib/machine/machine.ts'
import { Load } from '../tools/scoreboard/testbed/load.ts'
import { onTestbed } from '../tools/scoreboard/testbed/testbed.ts'

const state = { bell: timer<number>() }

/** Returns in how many records the timers have run, and the longest wait of a caller beside them. */
async function drain(count: number, ruleMs: number, roundTripMs: number) {
  const [keys, records] = [new Set<number>(), new Set<number>()]
  let waitMs = 0
  await onTestbed({ roundTripMs }, async testbed => {
    const apply = (timers: number, context: TaskContext<typeof state>): void => {
      for (let key = 0; key < timers; key++) context.state.bell.after(key, 0)
    }
    const bell = ({ index }: { readonly index: number }, key: number): void => {
      testbed.cpu.spend(ruleMs)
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
  [200, 5, 150, 8, 700],
  [100, 0, 150, 4, 200],
  [200, 5, 1, 60, 100],
  [30, 100, 1, 30, 250],
  [30, 100, 150, 15, 800]
] as const)
  t.test(`${count} rules of ${ruleMs} ms, with round trips of ${roundTripMs} ms`, async t => {
    const { records, waitMs } = await drain(count, ruleMs, roundTripMs)
    t.ok(records <= recordsMax, `${records} records`)
    t.ok(waitMs <= waitMsMax, `a call has waited for ${waitMs} ms`)
  })
