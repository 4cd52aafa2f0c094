// A mirror that changes or fails while its own loop or listener runs.
import { t } from 'tap'
import { SimClients } from '../../helpers/sim/sim-clients.ts'

async function start() {
  const sim = await new SimClients(1, 1).awaitBootstrap()
  const { db } = sim.client()
  await sim.end(Promise.all([db.put('a', ''), db.put('b', '')]))
  return { sim, db, mirror: await sim.end(db.mirror()) }
}

t.test('a loop does not continue over an outdated copy', async t => {
  const { sim, db, mirror } = await start()
  const loop = mirror.entries()
  loop.next()
  await sim.end(db.close())
  t.throws(() => loop.next(), { code: 'STOPPED' })
})

t.test('an event reaches neither the listeners that it removes, nor those that it adds', async t => {
  const { sim, db, mirror } = await start()
  const calls: string[] = []
  const onRemoved = (): number => calls.push('removed')
  const onChange = (): unknown =>
    calls.push('change') < 10 && mirror.off('change', onRemoved).off('change', onChange).on('change', onChange)
  const onError = (): unknown => calls.push('error') < 10 && mirror.off('error', onError).on('error', onError)
  mirror.on('change', onChange).on('change', onRemoved).on('error', onError)
  await sim.end(db.put('c', ''))
  await sim.rest(100)
  await sim.end(db.close())
  mirror.on('error', () => calls.push('late'))
  t.strictSame(calls, ['change', 'error', 'late'])
})
