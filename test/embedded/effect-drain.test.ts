// A handler that is running when its node stops can still call that node, and is not repeated after the restart.
import { EventEmitter, once } from 'node:events'
import { t } from 'tap'
import { startNode } from '../../lib/embedded/embed.ts'
import { inspectMachine } from '../../lib/machine/administration.ts'
import { defineMachine, effect, machineClient, table } from '../../lib/machine/machine.ts'
import { silentLog } from '../../lib/node/run/log.ts'
import { freeBasePort } from '../helpers/cluster/free-base-port.ts'

const machine = defineMachine({
  state: { sent: table<true>(), mail: effect<string>() },
  commands: {
    send: ({ state }, to: string) => state.mail(to),
    report: ({ state }, to: string) => state.sent.set(to, true)
  },
  queries: { sent: ({ state }) => state.sent.list().map(({ key }) => key) }
})

t.test('a stop waits for the running effect, and begins no further one', async t => {
  const events = new EventEmitter()
  const mail = async (to: string): Promise<void> => {
    await answered
    events.emit('stopping', node.stop())
    await call.send('bob')
    await call.report(to)
  }
  const listen = `127.0.0.1:${await freeBasePort()}`
  const options = { dataDir: t.testdir({}), listen, ballast: '0', log: silentLog, machine, effects: { mail } }
  let node = await startNode(options)
  t.teardown(() => node.stop())
  const { call } = machineClient<typeof machine>(node)
  const answered = call.send('ann')
  await Promise.all(await once(events, 'stopping'))

  node = await startNode({ ...options, pauseTasks: true })
  const { items } = await inspectMachine(node, 'tasks', { kind: 'effect', name: 'mail' })
  t.strictSame(
    [await machineClient<typeof machine>(node).query.sent(), items.map(({ data }) => data)],
    [['ann'], ['bob']]
  )
})
