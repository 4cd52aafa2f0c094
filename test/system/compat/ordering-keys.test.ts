// 0.17.0 runs the effects that wait for their ordering keys, and the order resumes after the next upgrade.
import type * as Machines from 'stretto/machine'
import type * as Nodes from 'stretto/node'
import { t } from 'tap'
import { silentLog } from '../../../lib/node/run/log.ts'
import { freeBasePort } from '../../helpers/cluster/free-base-port.ts'
import { until } from '../../helpers/time/awaited.ts'
import { type Program, presentProgram, releasedProgram } from './released-program.ts'

t.setTimeout(600_000)

const releaseWithoutKeys = '18fd54fe45c13ce67289feae6983ddfed04c07d2'

/** The ordering key is the letter. */
type Label = `${'a' | 'b' | 'c'}${number}`

for (const kind of ['defineMachine', 'jsonMachine'])
  t.test(`${kind}: a return to 0.17.0 loses no effect`, async t => {
    const options = { id: 'n1', listen: `127.0.0.1:${await freeBasePort(1)}`, dataDir: t.testdir({}), ballast: '0' }
    const delivered: Label[] = []
    const run = async (program: Program, requests: Label[], accepted: RegExp, total: number): Promise<void> => {
      const { defineMachine, effect, machineClient } = await program.loadEntry<typeof Machines>('./machine')
      const { jsonClient, jsonMachine, startNode } = await program.loadEntry<typeof Nodes>('./node')
      const state = { hook: effect<Label>() }
      const send = (context: { state: { hook: Machines.Effect<Label> } }, label: Label): string =>
        context.state.hook(label, { orderingKey: label[0] })
      const rules = {
        apply: (label: Label, context: never) => send(context, label),
        query() {},
        save: () => null,
        load() {}
      }
      const machine =
        kind === 'jsonMachine' ? jsonMachine(rules as never, { state }) : defineMachine({ state, commands: { send } })
      const hook = (label: Label, { signal }: Machines.EffectAttempt): unknown =>
        accepted.test(label) ? delivered.push(label) : new Promise((_, fail) => signal.addEventListener('abort', fail))
      const node = await startNode({ ...options, log: silentLog, machine, effects: { hook } } as never)
      t.teardown(() => node.stop())
      await node.ready()
      for (const label of requests)
        await (kind === 'jsonMachine'
          ? jsonClient(node).propose(label as never)
          : machineClient(node).call['send']!(label))
      await until(`${total} effects have ended`, () => delivered.length >= total)
      await node.stop()
    }
    await run(presentProgram, ['a1', 'a2', 'b1', 'b2', 'b3', 'b4', 'c1', 'c2'], /none/, 0)
    await run(await releasedProgram(releaseWithoutKeys), [], /a|b[13]/, 4)
    t.strictSame(delivered.splice(0).sort(), ['a1', 'a2', 'b1', 'b3'])
    await run(presentProgram, ['a3', 'b5', 'c3'], /./, 7)
    t.strictSame(
      ['a', 'b', 'c'].map(key => delivered.filter(label => label[0] === key).join()),
      ['a3', 'b2,b4,b5', 'c1,c2,c3']
    )
  })
