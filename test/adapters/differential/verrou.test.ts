// Random calls of Verrou have the same results with its memory store as with this store in several processes.
import assert from 'node:assert/strict'
import { type Lock, LockFactory } from '@verrou/core'
import { memoryStore } from '@verrou/core/drivers/memory'
import fc from 'fast-check'
import { t } from 'tap'
import { lockStore } from '../../../lib/adapters/verrou.ts'
import { freshPrefix, scenarioRuns } from '../../helpers/client/adapter-scenarios.ts'
import { startClients } from '../../helpers/client/single-node-store.ts'

// Without `forceRelease` and expiry: after those, the memory store takes the previous holder for the owner.
const calls = {
  acquire: (lock: Lock) => lock.acquireImmediately(),
  release: (lock: Lock) => lock.release(),
  extend: (lock: Lock) => lock.extend('1h'),
  isLocked: (lock: Lock) => lock.isLocked(),
  run: (lock: Lock) => lock.runImmediately(() => lock.isLocked())
}

/** Two locks with two owners each. */
const owners = [
  ['a', '1h'],
  ['a', null],
  ['a/b', '1h'],
  ['a/b', '1h']
] as const

const step = fc.tuple(
  fc.nat(1),
  fc.nat(owners.length - 1),
  fc.constantFrom(...(Object.keys(calls) as (keyof typeof calls)[]))
)

t.test('locks behave as with the memory store, also when they move between processes', async t => {
  const clients = await startClients(t, 2)
  const property = fc.asyncProperty(fc.array(step, { maxLength: 20, size: 'max' }), async steps => {
    const prefix = freshPrefix()
    const reference = new LockFactory(memoryStore().factory())
    const processes = clients.map(db => new LockFactory(lockStore(db, { prefix }).factory()))
    const locks = owners.map(([name, ttl]) => reference.createLock(name, ttl))
    for (const [process, owner, name] of steps) {
      const lock = locks[owner]!
      // The memory store ignores the release of a free lock. Stores that processes share refuse it.
      const isRefused = name === 'release' && !(await lock.isLocked())
      const outcomeOf = (each: Lock) => calls[name](each).catch(({ code }: { readonly code: string }) => code)
      const actual = await outcomeOf(processes[process]!.restoreLock(lock.serialize()))
      assert.deepEqual(actual, isRefused ? 'E_LOCK_NOT_OWNED' : await outcomeOf(lock))
    }
  })
  await t.resolves(fc.assert(property, scenarioRuns))
})
