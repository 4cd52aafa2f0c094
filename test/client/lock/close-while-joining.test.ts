// A program that shuts down aborts its calls and closes its client in the same tick.
import { t } from 'tap'
import { SimClients } from '../../helpers/sim/sim-clients.ts'

t.test('a lock call that is aborted just before `close` leaves no key, however far it has come', async t => {
  const sim = await new SimClients(1, 1).awaitBootstrap()
  const other = sim.client().db
  const call = { isHeld: false }
  for (let ms = 0; !call.isHeld; ms += 0.5) {
    const { db } = (await sim.clients(1))[0]!
    const aborting = new AbortController()
    const locking = db.lock(`after ${ms}`, { ttl: '10m', signal: aborting.signal }).then(() => (call.isHeld = true))
    await sim.rest(ms)
    aborting.abort()
    await sim.end(Promise.allSettled([locking, db.close()]))
  }
  t.equal(await sim.end(other.count()), 0)
})
