// The handles that hold keys and leases in the cluster. `World` checks at the end that none of these is left.
import assert from 'node:assert/strict'
import type { StrettoError } from '../../../lib/base/errors/errors.ts'
import type { Granted } from '../../../lib/client/lock/leases.ts'
import type { Lock } from '../../../lib/client/lock/lock.ts'
import { createQueue } from '../../../lib/queue/queue.ts'
import type { Owner, Use } from './owner.ts'
import { plainLeaseTtl, prefix, ttl, type World } from './world.ts'

async function hold(owner: Owner, world: World, held: Lock, end = () => held.release()): Promise<void> {
  owner.own({ call: () => world.db.put(`${prefix}fenced`, '{}', { fencing: held }), end })
  await owner.finishSteps()
  assert.equal(held.signal.aborted, owner.hasEnded || world.isClosed)
}

/** A grant of unknown fate has made no handle. As with any write, its caller may still use its result. */
async function undoGrant({ db, other }: World, error: StrettoError): Promise<never> {
  if (error.fate !== 'unknown') throw error
  const outcome = await db.resolve(error.operationId!, { timeout: '1m' })
  if (typeof outcome === 'object') await other.leases.revoke((outcome.applied as unknown as Granted).id)
  throw error
}

export const holders: Readonly<Record<string, Use>> = {
  lease: async (owner, world) => {
    const lease = await world.db
      .lease({ ttl: plainLeaseTtl, signal: owner.signal })
      .catch(error => undoGrant(world, error))
    owner.own({ call: () => world.db.put(`leased/${lease.id}`, '', { lease }), end: () => lease.revoke() })
    await owner.finishSteps()
    assert.equal(lease.lost.aborted, owner.hasEnded || world.isClosed)
  },

  lock: async (owner, world) => hold(owner, world, await world.db.lock('lock', { ttl, signal: owner.signal })),

  withLock: (owner, world) =>
    world.db.withLock('body', lock => hold(owner, world, lock), { ttl, signal: owner.signal }),

  semaphore: async (owner, world) =>
    hold(owner, world, await world.db.semaphore('permits', 1).acquire({ ttl, signal: owner.signal })),

  election: async (owner, world) => {
    const { signal } = owner
    const election = world.db.election('leader')
    const held = await election.campaign('candidate', { ttl, signal })
    const end = (): Promise<void> => election.resign()
    owner.own({ call: () => election.leader(), end })
    for await (const leader of election.observe({ signal })) {
      assert.equal(leader?.fencingToken, held.fencingToken)
      return await owner.finishSteps()
    }
    assert.fail('the loop has ended without an error')
  },

  worker: async (owner, world) => {
    const name = `jobs-${(await world.other.increment('workers')).value}`
    const queue = createQueue(world.db, name)
    await queue.add('first')
    // A handler that waited for its own end would use up this timeout.
    const stop = (): Promise<void> => worker.stop({ timeout: '1h' })
    let phase: 'waiting' | 'running' | 'done' = 'waiting'
    const handle = async (): Promise<void> => {
      if (phase !== 'waiting' || owner.hasEnded) return
      phase = 'running'
      await owner.finishSteps()
      if (owner.hasEnded) await stop()
      phase = 'done'
    }
    const worker = queue.work(handle, { onError: () => {} })
    // A worker knows its handler only if nothing else listens to the promise, so no tracked step can stop it.
    owner.own({ call: () => queue.add('next'), end: async () => phase === 'running' || stop() })
    const isBusy = (): boolean =>
      phase === 'running' || (phase === 'waiting' && !world.isClosed && !owner.signal.aborted)
    while (isBusy()) await world.sleep(50)
  }
}
