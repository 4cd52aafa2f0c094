// The simulator fails a `jsonMachine` exactly if JSON changes its state and `load` does not rebuild it.
import { t } from 'tap'
import { jsonMachine, type SimProcess, type SimulateOptions, simulate } from '../../lib/sim/simulate.ts'

/** Its first command stores `value`, and its second one removes it, so no node ever saves that value. */
const machineWith =
  (value: unknown, revive = (saved: unknown) => saved) =>
  () => {
    let lots: Record<string, { value: unknown }> = {}
    return jsonMachine({
      apply: (isStored: boolean) => void (lots = isStored ? { vase: { value } } : {}),
      query: () => null,
      save: () => ({ lots }),
      load: (state: { lots: typeof lots }) => {
        lots = state.lots
        for (const lot of Object.values(lots)) lot.value = revive(lot.value)
      }
    })
  }

async function workload({ client }: SimProcess): Promise<void> {
  for (const isStored of [true, false]) await client.propose(Buffer.from(String(isStored)))
}

async function violationOf(machine: SimulateOptions['machine'], more: SimulateOptions = {}): Promise<string | null> {
  const size = { nodes: 1, clients: 1, duration: '500ms', faults: [], shrink: false }
  const [first] = (await simulate({ ...size, machine, workload, ...more })).violations
  return first === undefined ? null : `${first.invariant}: ${first.message}`
}

void t.test('a changed value is reported with its whole path', async t => {
  t.match(await violationOf(machineWith(new Set([1]))), /^json-state: .*lots\.vase\.value changes from Set to Object/)
  t.match(await violationOf(machineWith(new Date(0))), 'lots.vase.value changes from Date to a string; convert')
  t.match(await violationOf(machineWith(new Set([1]), () => new Set())), 'lots.vase.value.0 changes from 1')
  t.match(await violationOf(machineWith(Object.assign([], { ann: 1 }))), 'lots.vase.value.ann changes from 1')
  const failing = machineWith(new Set([1]), saved => new Set(saved as number[]))
  t.match(await violationOf(failing), /lots\.vase\.value changes from Set to Object, and the machine then fails/)
  t.match(await violationOf(machineWith(1n)), /^json-state: .*BigInt/)
})

void t.test('the initial state is checked', async t => {
  const machine = () => {
    let state: unknown = { users: new Map() }
    return jsonMachine({ apply() {}, query() {}, save: () => state, load: saved => void (state = saved) })
  }
  t.match(await violationOf(machine), /revision 1 .*users changes from Map to Object/)
})

void t.test('rebuilt values, undefined properties and the machine before an upgrade are no violations', async t => {
  t.equal(await violationOf(machineWith(new Date(0), saved => new Date(saved as string))), null)
  t.equal(await violationOf(machineWith({ note: undefined })), null)
  const upgradeFrom = () => jsonMachine({ apply() {}, query() {}, save: () => ({ lots: new Map() }), load() {} })
  t.equal(await violationOf(machineWith(1), { upgradeFrom }), null)
  t.equal(await violationOf(machineWith(new Set()), { check: [] }), null, "the check belongs to 'linearizable'")
})
