// A transaction whose function returns while some of its calls are pending commits all of its writes, or none.
import fc from 'fast-check'
import { t } from 'tap'
import type { Transaction } from '../../../lib/client/client.ts'
import { createQueue } from '../../../lib/queue/queue.ts'
import { startClients } from '../../helpers/client/single-node-store.ts'

const db = (await startClients(t, 1))[0]!
const queue = createQueue(db, 'mail')
const refusal = { code: 'BAD_REQUEST', fate: 'not-applied', message: /returned before one of its writes; await each/ }
const revision = async () => (await db.read('any')).revision

t.test('each kind of write that follows a pending read refuses the whole transaction', async t => {
  await queue.add('reminder', { id: 'waiting' })
  const writes: Record<string, (tx: Transaction<string>) => unknown> = {
    put: tx => tx.put('stock', '4'),
    increment: tx => tx.increment('stock'),
    delete: tx => tx.delete('stock'),
    add: tx => tx.in(queue).add('mail'),
    schedule: tx => tx.in(queue).schedule('daily', 'mail', { every: '1d' }),
    remove: tx => tx.in(queue).remove('waiting')
  }
  const before = await revision()
  for (const [name, write] of Object.entries(writes)) {
    const transaction = db.transact(tx => {
      tx.put('order', 'chair')
      void tx.get('stock').then(() => write(tx))
    })
    await t.rejects(transaction, refusal, name)
  }
  t.equal(await revision(), before)
})

t.test('if two reads fail, the one that the function has not yet awaited is no unhandled rejection', async t => {
  const transaction = db.transact(async tx => {
    const [first, second] = [tx.range({ prefix: 'a', limit: -1 }), tx.range({ prefix: 'b', limit: -1 })]
    return [await first, await second]
  })
  await t.rejects(transaction, { code: 'BAD_REQUEST' })
  // An unhandled rejection would fail this test during the next call.
  await revision()
})

t.test('any mix of awaited and unawaited branches stores all writes or none', async t => {
  const steps = {
    get: (tx: Transaction<string>) => tx.get('read'),
    getMany: (tx: Transaction<string>) => tx.getMany(['read', 'other']),
    range: (tx: Transaction<string>) => tx.range({ prefix: 'read' }),
    promises: async () => {
      for (let count = 0; count < 20; count++) await Promise.resolve()
    }
  }
  const step = fc.constantFrom(...(Object.keys(steps) as (keyof typeof steps)[]))
  const branch = fc.record({ path: fc.array(step, { maxLength: 3 }), writes: fc.boolean(), isAwaited: fc.boolean() })
  const outcomes = new Set<boolean>()
  let run = 0
  const property = fc.asyncProperty(fc.array(branch, { maxLength: 4 }), async branches => {
    const own = db.namespace(`${run++}/`)
    let running: Promise<void>[] = []
    const transaction = own.transact(tx => {
      running = branches.map(async ({ path, writes }, at) => {
        for (const name of path) await steps[name](tx)
        if (writes) tx.put(`written/${at}`, '')
      })
      return Promise.all(running.filter((_, at) => branches[at]!.isAwaited))
    })
    const isCommitted = await transaction.then(
      () => true,
      () => false
    )
    await Promise.all(running)
    outcomes.add(isCommitted)
    const writers = branches.filter(({ writes }) => writes)
    const stored = await own.count()
    return isCommitted ? stored === writers.length : stored === 0 && writers.some(({ isAwaited }) => !isAwaited)
  })
  await fc.assert(property, { numRuns: 200 })
  t.equal(outcomes.size, 2)
})

t.test('an unused read neither fails the transaction nor makes it run again', async t => {
  await db.put('text', 'no JSON')
  let runs = 0
  await db.transact(async tx => {
    await tx.get('first')
    await db.put('busy', String(++runs))
    tx.put('kept', 'yes')
    void tx.get('busy')
    void tx.range({ prefix: 'busy' })
    void tx.in(queue).remove('absent')
    tx.in(db.sub('', 'json'))
      .get('text')
      .catch(() => {})
  })
  t.same([runs, (await db.get('kept'))?.value], [1, 'yes'])
})

t.test('the commit compares a key that it has read itself after an unused read', async t => {
  let runs = 0
  await db.transact(async tx => {
    await tx.get('first')
    if (++runs === 1) await db.put('counter', '1')
    void tx.get('counter')
    tx.in({
      joinTransaction(attempt) {
        const complete = async (): Promise<boolean> => {
          tx.put('counter', String(Number((await tx.get('counter'))?.value ?? 0) + 1))
          return true
        }
        attempt.completions.push({ complete })
      }
    })
  })
  t.equal((await db.get('counter'))?.value, '2')
})

t.test('an unawaited removal that fails refuses the transaction', async t => {
  const before = await revision()
  const { restore } = t.capture(db.internals.session, 'sendRead', () => Promise.reject(new Error('no answer')))
  const transaction = db.transact(tx => {
    tx.put('order', 'cancelled')
    tx.in(queue)
      .remove('waiting')
      .catch(() => {})
  })
  await t.rejects(transaction, refusal)
  restore()
  t.equal(await revision(), before)
})

t.test('a write after the commit throws', async t => {
  const ended = await db.transact(tx => tx)
  t.throws(() => ended.put('late', ''), { code: 'BAD_REQUEST', message: /the transaction has ended/ })
})
