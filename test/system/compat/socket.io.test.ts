// A deploy of a Socket.IO application: instances with the adapter of the last release run beside current ones.
import { type Test, t } from 'tap'
import type * as Entry from '../../../lib/adapters/socket.io/socket.io.ts'
import { Deployment, untilAcquainted } from '../../helpers/adapters/socket-instances.ts'
import { until } from '../../helpers/time/awaited.ts'
import { withUnreferencedTimers } from '../../helpers/time/unreferenced-timers.ts'
import { lastRelease, releasedProgram } from './released-program.ts'

const program = await releasedProgram(lastRelease)
const { connect } = await program.load()
const { createAdapter } = await program.loadEntry<typeof Entry>('./socket.io')

/** Returns both directions between a released and a current instance. Each has the client of its own release. */
async function directionsIn(t: Test, deployment: Deployment, options: () => object) {
  const members = await deployment.clients[0]!.cluster.members()
  const db = connect(members.map(({ address }) => address))
  t.teardown(() => db.close())
  const released = await deployment.add(options(), (_, adapterOptions) => createAdapter(db, adapterOptions))
  const current = await deployment.add(options())
  await untilAcquainted([released, current])
  return [
    [released, current],
    [current, released]
  ] as const
}

t.test('released and current instances exchange every kind of message', async t => {
  const deployment = await Deployment.start(t)
  for (const [from, to] of await directionsIn(t, deployment, () => ({}))) {
    const visitor = await deployment.visit(to)
    visitor.client.on('question', (value: number, answer: (reply: number) => void) => answer(value + 1))
    to.io.on('question', (value: number, answer: (reply: number) => void) => answer(value + 2))
    from.io.socketsJoin('room')
    from.io.to('room').emit('news', { bytes: Buffer.from([1]), when: new Date(0) })
    t.same(await visitor.next('news'), [{ bytes: Buffer.from([1]), when: '1970-01-01T00:00:00.000Z' }])
    from.io.emit('large', 'x'.repeat(1_100_000))
    t.equal(String(await visitor.next('large')).length, 1_100_000)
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

t.test('a client recovers its session and its events on an instance of the other release', async t => {
  const deployment = await Deployment.start(t)
  for (const [from, to] of await directionsIn(t, deployment, () => ({ connectionStateRecovery: {} }))) {
    const visitor = await deployment.visit(from)
    visitor.socket.data = { name: 'Ada' }
    to.io.emit('news', 1)
    await visitor.next('news')
    await deployment.drop(visitor)
    from.io.emit('news', 2)
    to.io.emit('news', 3)
    t.equal(await visitor.reconnect(to), true)
    t.same(visitor.socket.data, { name: 'Ada' })
    await until('the missed events', () => visitor.events.length === 3)
    t.same(visitor.received('news').map(String).toSorted(), ['1', '2', '3'])
  }
})
