// A deploy of a Socket.IO application: instances with the adapter of the last release run beside current ones.
import { execFileSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { build } from 'esbuild'
import { t } from 'tap'
import type { createAdapter } from '../../../lib/adapters/socket.io/socket.io.ts'
import { beat, Deployment, untilAcquainted } from '../../helpers/adapters/socket-instances.ts'
import { until } from '../../helpers/time/awaited.ts'
import { withUnreferencedTimers } from '../../helpers/time/unreferenced-timers.ts'

const release = '43e806feb4ba452910f443fb42ade05e07d03d5d'
const repository = fileURLToPath(new URL('../../..', import.meta.url))

/** The released adapter alone, on the current client: building the whole release would take a minute. */
async function releasedAdapter(): Promise<typeof createAdapter> {
  const source = (name: string): string =>
    execFileSync('git', ['show', `${release}:lib/integrations/${name}`], { cwd: repository, encoding: 'utf8' })
  const { outputFiles } = await build({
    entryPoints: ['./socket.io.ts'],
    bundle: true,
    write: false,
    format: 'esm',
    platform: 'node',
    plugins: [
      {
        name: 'released sources',
        setup(plugin) {
          plugin.onResolve({ filter: /^\.\// }, ({ path }) => ({ path: path.slice(2), namespace: 'released' }))
          plugin.onResolve({ filter: /./ }, ({ path }) => ({
            path: path.replace('../client/client.ts', 'stretto'),
            external: true
          }))
          plugin.onLoad({ filter: /./ }, ({ path }) => ({ contents: source(path), loader: 'ts' }))
        }
      }
    ]
  })
  const file = `${t.testdir({ 'adapter.mjs': outputFiles[0]!.text })}/adapter.mjs`
  return ((await import(file)) as { readonly createAdapter: typeof createAdapter }).createAdapter
}

const createReleased = await releasedAdapter()
const recovery = () => ({ connectionStateRecovery: {} })

t.test('released and current instances exchange every kind of message', async t => {
  const deployment = await Deployment.start(t)
  const instances = [await deployment.add({}, createReleased), await deployment.add()] as const
  await untilAcquainted(instances)
  for (const [from, to] of [instances, [instances[1], instances[0]] as const]) {
    const visitor = await deployment.visit(to)
    visitor.client.on('question', (value: number, answer: (reply: number) => void) => answer(value + 1))
    to.io.on('question', (value: number, answer: (reply: number) => void) => answer(value + 2))
    from.io.socketsJoin('room')
    from.io.to('room').emit('news', { bytes: Buffer.from([1]), when: new Date(0) })
    t.same(await visitor.next('news'), [{ bytes: Buffer.from([1]), when: '1970-01-01T00:00:00.000Z' }])
    t.same(await withUnreferencedTimers(() => from.io.timeout(120_000).emitWithAck('question', 1)), [2])
    t.same(await from.io.serverSideEmitWithAck('question', 1), [3])
    t.same(
      (await from.io.in('room').fetchSockets()).map(({ id }) => id),
      [visitor.client.id]
    )
    from.io.disconnectSockets()
    await visitor.next('disconnect')
  }
  t.same(deployment.warnings, [])
})

t.test('what one side cannot handle causes a warning on the current instance, and ends neither', async t => {
  const deployment = await Deployment.start(t)
  const [released, current] = [await deployment.add({}, createReleased), await deployment.add()]
  await untilAcquainted([released, current])
  const visitor = await deployment.visit(released)
  const model = { toJSON: () => 'model', owner: {} }
  model.owner = model
  current.io.emit('news', 'x'.repeat(1_100_000))
  current.io.emit('news', model)
  t.same(await visitor.next('news'), ['model'])
  await deployment.warning(/does not reach instances of an earlier release/)
  released.io.emit('news', Object.assign(Object.create({ toJSON: () => 'model' }) as object, { amount: 1n }))
  await deployment.warning(/cannot deliver a message/)
})

t.test('a client of a released instance recovers on a current one, and gets a new session the other way', async t => {
  const deployment = await Deployment.start(t)
  const [released, current] = [await deployment.add(recovery(), createReleased), await deployment.add(recovery())]
  const visitor = await deployment.visit(released)
  visitor.socket.data = { name: 'Ada' }
  current.io.emit('news', 1)
  await visitor.next('news')
  await deployment.drop(visitor)
  released.io.emit('news', 2)
  current.io.emit('news', 3)
  t.equal(await visitor.reconnect(current), true)
  t.same(visitor.socket.data, { name: 'Ada' })
  await until('the missed events', () => visitor.events.length === 3)
  t.same(
    visitor
      .received('news')
      .map(Number)
      .toSorted((a, b) => a - b),
    [1, 2, 3]
  )
  await deployment.drop(visitor)
  t.equal(await visitor.reconnect(released), false)
  t.equal(visitor.events.length, 3)
})

t.test('a current instance keeps sending the heartbeats that a released one needs', async t => {
  const deployment = await Deployment.start(t)
  const db = deployment.clients.at(-1)!
  const current = await deployment.add()
  await untilAcquainted([current])
  await until('the end of the heartbeats', async () => (await beat(current, db)) === 0)
  await untilAcquainted([current, await deployment.add({}, createReleased)])
  for (let count = 0; count < 3; count++) t.ok((await beat(current, db)) > 0)
})
