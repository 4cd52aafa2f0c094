// A leader of 0.8.0 runs no call with an idempotency key, and keeps the receipts for its successor.
import { join } from 'node:path'
import { t } from 'tap'
import * as present from '../../../../lib/embedded/embed.ts'
import { defineMachine, machineClient, table } from '../../../../lib/machine/machine.ts'
import { silentLog } from '../../../../lib/node/run/log.ts'
import { freeBasePort } from '../../../helpers/cluster/free-base-port.ts'
import { runCommand } from '../../../helpers/cluster/run-command.ts'
import { releasedProgram, releaseNamed } from '../released-program.ts'

const released = await (await releasedProgram(releaseNamed('fa6d07f5'))).loadEntry<typeof present>('./node')
const machine = defineMachine({
  state: { counts: table<number>() },
  commands: {
    add({ state: { counts } }, amount: number) {
      counts.set('all', (counts.get('all') ?? 0) + amount)
      return counts.get('all')
    }
  }
})

t.test('leaders of both releases alternate', async t => {
  const [directory, port] = [t.testdir({}), await freeBasePort(2)]
  const cluster = { old: `127.0.0.1:${port}`, new: `127.0.0.1:${port + 1}` }
  const optionsOf = (id: string) => ({
    id,
    cluster,
    machine,
    dataDir: join(directory, id),
    ballast: '0',
    log: silentLog
  })
  const nodes = await Promise.all([present.startNode(optionsOf('new')), released.startNode(optionsOf('old'))])
  t.teardown(() => Promise.all(nodes.map(node => node.stop())))
  await Promise.all(nodes.map(node => node.ready()))
  const { call } = machineClient<typeof machine>(nodes[0])
  const lead = async (id: string) =>
    t.match(await runCommand(['transfer-leader', id, '--endpoints', cluster.new]), { code: 0 })

  await lead('new')
  t.equal(await call.add(1, { idempotencyKey: 'used' }), 1)
  await lead('old')
  for (const idempotencyKey of ['used', 'fresh'])
    await t.rejects(call.add(1, { idempotencyKey }), { code: 'UNAVAILABLE', reason: 'older-release', retryable: true })
  t.equal(await call.add(1), 2)
  await lead('new')
  t.equal(await call.add(1, { idempotencyKey: 'used' }), 1)
  t.equal(await call.add(1, { idempotencyKey: 'fresh' }), 3)
})
