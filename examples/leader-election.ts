// Leader election: one of several workers is active, and another one takes over when it stops.
import { connect, StrettoError } from 'stretto'

const endpoints = (process.env['STRETTO_ENDPOINTS'] ?? '127.0.0.1:7001').split(',')

/** In production, each worker is a separate process. */
async function worker(name: string, ticks: number): Promise<void> {
  await using db = connect(endpoints)
  // Wrong endpoints fail here. From then on, the worker outlasts any outage.
  await db.ready()
  let tick = 0
  while (tick < ticks) {
    try {
      // Resolves when this worker leads. If its process dies, the next worker leads after the ttl of 5 s.
      await using leadership = await db.election('scheduler').campaign(name, { ttl: 5000 })
      console.log(name, 'leads')
      for (; tick < ticks; tick++) {
        // Throws LOCK_LOST before the lease can end: start no further work.
        leadership.check()
        // The cluster rejects the write with FENCED if this worker does not lead any more.
        const { revision } = await db.put('scheduler/tick', `${name} ${tick}`, { fencing: leadership })
        if (tick === 0) console.log(name, 'works, and the store agrees:', revision > leadership.fencingToken)
      }
      console.log(name, 'resigns')
    } catch (error) {
      // A worker that has lost the leadership, or cannot reach the cluster, campaigns again.
      if (!(error instanceof StrettoError && ['LOCK_LOST', 'FENCED', 'TIMED_OUT'].includes(error.code))) throw error
    }
  }
}

await using db = connect(endpoints)
const observing = (async () => {
  const leaders: string[] = []
  for await (const leader of db.election('scheduler').observe()) {
    if (leader !== null) leaders.push(leader.value)
    if (leaders.length === 2) return leaders
  }
  return leaders
})()
await Promise.all([worker('ada', 3), worker('bob', 3)])
console.log('seen by others:', (await observing).toSorted().join(' and '))
await db.delete('scheduler/tick')
