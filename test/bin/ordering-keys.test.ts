// An operator finds a blocked ordering key, and cancels its effects.
import { t } from 'tap'
import { listTasks } from '../../bin/support/machine/ordering-keys.ts'
import { startNode } from '../../lib/embedded/embed.ts'
import { defineMachine, effect, machineClient } from '../../lib/machine/machine.ts'
import { silentLog } from '../../lib/node/run/log.ts'
import { packReply } from '../../lib/protocol/machine/call-failure.ts'
import { packValue } from '../../lib/protocol/machine/values.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { until } from '../helpers/time/awaited.ts'

t.setTimeout(120_000)

const machine = defineMachine({
  state: { hook: effect<string>() },
  commands: {
    send({ state }, [orderingKey, count]: [string, number]) {
      for (let at = 0; at < count; at++) state.hook(orderingKey, { id: `${orderingKey}-${at}`, orderingKey })
    }
  }
})

t.test('a blocked key is listed with its error, is not overdue, and is cancelled without another attempt', async t => {
  const tried: string[] = []
  const handler = (_: string, { id }: { readonly id: string }): never => {
    tried.push(id)
    throw new Error('no route')
  }
  const options = { dataDir: t.testdir({}), listen: '127.0.0.1:0', ballast: '0', log: silentLog }
  const node = await startNode({ ...options, machine, effects: { hook: { handler, backoff: () => '1h' } } })
  t.teardown(() => node.stop())
  await node.ready()
  const run = (line: string) => runCommand(['machine', ...line.split(' '), '--endpoints', node.address])
  await machineClient<typeof machine>(node).call.send(['acme', 200])
  await machineClient<typeof machine>(node).call.send(['acme2', 2])
  await until('both keys fail', async () => (await run('effects hook --failing -o value')).out === 'acme-0\nacme2-0\n')
  t.match((await run('effects hook --failing -o table')).out, /acme-0\W+acme\W.*no route/)
  t.match((await run('effects hook --ordering-key acme2 -o table')).out, /acme2-0.*\n.*acme2-1.*after the earlier ones/)
  const metrics = await (await fetch(`http://${node.address}/metrics`)).text()
  t.match(metrics, /^stretto_machine_overdue_seconds\{.*"hook".*\} 0$/m)
  t.match(metrics, /^stretto_machine_blocked_seconds\{.*"hook".*\} \d/m)

  t.match(await run('cancel effect hook --ordering-key acme'), { code: 0, out: '{"cancelled":200}' })
  t.equal((await run('effects hook -o value')).out, 'acme2-0\nacme2-1\n')
  t.strictSame(tried, ['acme-0', 'acme2-0'])

  for (const [line, cause] of [
    ['cancel effect hook --ordering-key acme', 'has this ordering key'],
    ['cancel effect hook', 'KEY is missing'],
    ['cancel effect hook acme2-0 --ordering-key acme2', 'takes the place of their ids'],
    ['cancel timer hook --ordering-key acme2', 'applies only to effects'],
    ['retry effect hook --ordering-key acme2', '--ordering-key does not apply'],
    ['effects hook --failing --ordering-key acme2', '--ordering-key does not apply']
  ] as const) {
    const { code, err } = await run(line)
    t.match([code !== 0, err], [true, cause], line)
  }
})

t.test('the answer of a node that ignores the key is refused', async t => {
  const query = async () => packReply(packValue({ items: [{ key: 'other' }], cursor: null }))
  await t.rejects(listTasks({ query } as never, { kind: 'effect', name: 'hook', orderingKey: 'acme' }), /upgrade it/)
})
