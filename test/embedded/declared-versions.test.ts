// What a node and the simulator make of the versions that a machine declares.
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { upgradeText } from '../../bin/commands/upgrade.ts'
import {
  type JsonMachine,
  jsonClient,
  jsonMachine,
  type StateContext,
  startNode,
  type TaskContext
} from '../../lib/embedded/embed.ts'
import { defineMachine, effect, timer } from '../../lib/machine/define.ts'
import { type SimulateOptions, simulate } from '../../lib/sim/simulate.ts'
import { directoryOf } from '../helpers/cluster/data-directories.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { until } from '../helpers/time/awaited.ts'

const held = { version: 2, automaticVersionMax: 1 }
const calls = {
  count: 0,
  apply() {
    return ++this.count
  },
  query() {
    return this.count
  }
}
const bytes = { apply: () => null, query: () => new Uint8Array(), save: () => new Uint8Array(), load() {} }
const optionsOf = (t: Test) => ({ dataDir: join(directoryOf(t), 'n1'), listen: '127.0.0.1:0', ballast: '0' })

const workload: SimulateOptions['workload'] = async ({ client, running, sleep }) => {
  while (running()) await Promise.allSettled([jsonClient<JsonMachine>(client).propose(1), sleep(100)])
}

t.test('a machine that holds its version back needs a save that follows the active one', async t => {
  const refusal = /holds its version back, so it needs a `save` that always reads `context.version`/
  const refused = {
    'a save that ignores it': () => jsonMachine({ ...held, ...calls, save: () => 0, load() {} }),
    'a load without a save': () => jsonMachine({ ...held, ...calls, load() {} }),
    'a machine with bytes': () => ({ ...held, ...bytes })
  }
  for (const [name, machine] of Object.entries(refused)) {
    await t.rejects(startNode({ ...optionsOf(t), machine: machine() }), refusal, name)
    await t.rejects(simulate({ machine, workload }), refusal, `${name}, in the simulator`)
  }
  const accepted = [
    jsonMachine({ ...held, ...calls }),
    jsonMachine({ ...held, ...calls, save: (context?: StateContext) => context?.version, load() {} }),
    { ...bytes, version: 2, automaticVersionMax: 2 }
  ]
  for (const machine of accepted) await t.resolves(startNode({ ...optionsOf(t), machine }).then(node => node.stop()))
})

t.test('the declared versions must be in order', async t => {
  const start = (versions: object) => startNode({ ...optionsOf(t), machine: { ...bytes, ...versions } })
  await t.rejects(start({ version: 2, automaticVersionMax: 3 }), /`automaticVersionMax` .* from 1 to 2/)
  await t.rejects(start({ ...held, versionMin: 2 }), /`versionMin` .* from 1 to 1/)
})

t.test('a hot reload must keep the declared versions', async t => {
  const options = optionsOf(t)
  const start = (versions: object) => startNode({ ...options, machine: jsonMachine({ ...versions, ...calls }) })
  const node = await start({ version: 2 })
  t.teardown(() => node.stop())
  await t.rejects(start(held), /with automaticVersionMax undefined of the machine instead of 1/)
  await t.rejects(start({ version: 2, versionMin: 2 }), /with versionMin undefined of the machine instead of 2/)
})

t.test('a defined machine holds its version back until stretto upgrade raises it', async t => {
  const node = await startNode({ ...optionsOf(t), machine: defineMachine({ ...held, state: {}, commands: {} }) })
  t.teardown(() => node.stop())
  await node.ready()
  const upgrade = async (...args: string[]) =>
    (await runCommand(['upgrade', ...args, '-o', 'table', '--endpoints', node.address])).out
  t.match(await upgrade(), /^machine version 1 is active$[^]*^version 2 becomes active with --to 2$/m)
  t.match(await upgrade('--to', '2'), /^machine version 2 is active$/m)
})

t.test('a timer that is due at the start of a release without the older rules runs after the rise', async t => {
  const state = { expiry: timer() }
  const options = optionsOf(t)
  const ranUnder: number[] = []
  const start = (versions: object, pauseTasks: boolean) => {
    const apply = (_: unknown, context: TaskContext<typeof state>) => context.state.expiry.after('order', 0)
    const timers = { expiry: ({ version }: TaskContext<typeof state>) => void ranUnder.push(version) }
    return startNode({
      ...options,
      pauseTasks,
      machine: jsonMachine({ ...versions, ...calls, apply }, { state, timers })
    })
  }
  const first = await start({}, true)
  await jsonClient<JsonMachine>(first).propose('order')
  await first.stop()
  const node = await start({ version: 2, versionMin: 2 }, false)
  t.teardown(() => node.stop())
  await until('the timer has run', () => ranUnder.length > 0)
  t.strictSame(ranUnder, [2])
})

t.test('stretto upgrade names the timers and effects whose tasks wait', async t => {
  const state = { expiry: timer(), reminder: timer(), mail: effect<string>() }
  const shop = {
    ...held,
    ...calls,
    apply(command: 'order' | 'pay', context: TaskContext<typeof state>) {
      if (command === 'pay') return context.state.expiry.cancel('order')
      context.state.expiry.after('order', '1h')
      context.state.mail('ordered')
    }
  }
  const machine = jsonMachine(shop, { state, timers: { expiry() {}, reminder() {} } })
  const node = await startNode({ ...optionsOf(t), machine, effects: { mail() {} }, pauseTasks: true })
  t.teardown(() => node.stop())
  const upgrade = async (...args: string[]) => (await runCommand(['upgrade', ...args, '--endpoints', node.address])).out
  await jsonClient<typeof shop>(node).propose('order')
  await upgrade('--to', '2')
  await until('the older rules may go', async () => (await upgrade('-o', 'table')).includes('may go'))
  t.match(
    await upgrade('-o', 'table'),
    /versionMin 2 .*\nkeep these timers and effects, whose tasks wait: expiry, mail$/m
  )
  await jsonClient<typeof shop>(node).propose('pay')
  const { needsOlderRules, unsaved, waitingTasks } = JSON.parse(await upgrade('-o', 'json'))
  t.strictSame([needsOlderRules, unsaved, waitingTasks], [false, [], ['mail']])
})

t.test('stretto upgrade says what keeps the older rules', async t => {
  const versions = { inForce: 2, voters: [], learners: [], automaticMax: null, oldestRelease: null, waitingFor: [] }
  const textOf = (unsaved: string[]): string => upgradeText({ ...versions, needsOlderRules: true, unsaved })
  t.match(textOf(['n1', 'n3']), /^keep the rules .* waiting for a save on n1, n3; .* stretto transfer-leader$/m)
  t.match(textOf([]), /^keep the rules .* waiting for a full backup$/m)
})

/** Returns the messages of the violations in one run without faults. */
async function rehearse(machine: JsonMachine, earlier: JsonMachine, nodes = 3): Promise<string[]> {
  const releases = { machine: () => jsonMachine({ ...machine }), upgradeFrom: () => jsonMachine({ ...earlier }) }
  const report = await simulate({ ...releases, workload, nodes, seeds: 1, faults: [], duration: '5s', shrink: false })
  return report.violations.map(({ message }) => message)
}

t.test('the simulator returns to the previous release, and raises a held version in the last third', async t => {
  const firstSeen = new Map<number, number>()
  const apply: JsonMachine['apply'] = (_, { version, time }) =>
    void firstSeen.set(version, firstSeen.get(version) ?? time)
  t.strictSame(await rehearse({ ...calls, ...held, apply }, { ...calls, apply }), [])
  t.ok(firstSeen.get(2)! > 3_000, `version 2 is active after ${firstSeen.get(2)} ms`)
})

t.test('the simulator names a versionMin that comes too early', async t => {
  const last = { ...calls, version: 2, versionMin: 2 }
  await t.rejects(rehearse(last, { ...calls, ...held }), /upgradeFrom holds back the `versionMin`/)
  for (const nodes of [1, 3])
    t.match(await rehearse(last, calls, nodes), [/commands of machine version 1 remain .* `versionMin` 2/])
})
