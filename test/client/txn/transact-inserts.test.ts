// `ifAbsent` in a transaction never replaces a value, and never mistakes a conflict for a duplicate.
import t from 'tap'
import type { Transaction } from '../../../lib/client/txn/optimistic-txn.ts'
import { createQueue } from '../../../lib/queue/queue.ts'
import { collectionTest, errorOf } from '../../helpers/sim/sim-collections.ts'

const ifAbsent = { ifAbsent: true }

interface Step {
  readonly name: string
  readonly run: (tx: Transaction<string>) => unknown
  /** Returns the next value of the key. NaN stands for a duplicate. */
  readonly model: (value: number | null) => number | null
}

const steps: readonly Step[] = [
  { name: 'insert', run: tx => tx.put('k', '10', ifAbsent), model: value => (value === null ? 10 : Number.NaN) },
  { name: 'put', run: tx => tx.put('k', '20', { ifAbsent: false }), model: () => 20 },
  { name: 'delete', run: tx => tx.delete('k'), model: () => null },
  { name: 'increment', run: tx => tx.increment('k'), model: value => (value ?? 0) + 1 },
  { name: 'get', run: tx => tx.get('k'), model: value => value }
]

collectionTest(t, 'any three calls with an insert act as in sequence, or write nothing', async (t, { db }) => {
  const sequences = steps.flatMap(a => steps.flatMap(b => steps.map(c => [a, b, c])))
  for (const sequence of sequences.filter(each => each.includes(steps[0]!))) {
    for (const stored of [null, 5]) {
      const name = `${stored}: ${sequence.map(step => step.name).join()}`
      const rows = db.sub(`${name}/`, 'utf8')
      if (stored !== null) await rows.put('k', String(stored))
      const error = await errorOf(
        rows.transact(async tx => {
          tx.put('other', '1')
          for (const { run } of sequence) await run(tx)
        })
      )
      const values = (await rows.getMany(['k', 'other'])).map(entry => entry && Number(entry.value))
      const last = sequence.reduce((value, { model }) => (Number.isNaN(value) ? value : model(value)), stored)
      const expected = Number.isNaN(last) ? ['CONDITION_FAILED not-applied', stored, null] : [null, last, 1]
      t.strictSame([error && `${error.code} ${error.fate}`, ...values], expected, name)
    }
  }
})

collectionTest(t, 'the error has the entry that is in the way, as that of a plain put does', async (t, { db }) => {
  const rows = db.sub('rows/', 'json')
  await Promise.all([rows.put('taken', { n: 1 }), db.put('rows/broken', '{')])
  const insert = (...keys: string[]) =>
    errorOf(
      db.transact(tx => {
        for (const key of keys) tx.in(rows).put(key, { n: 2 }, ifAbsent)
      })
    )
  t.strictSame((await insert('free', 'taken'))?.current, await rows.get('taken'))
  t.match((await insert('twice', 'twice'))?.current, { key: 'twice', value: { n: 2 } })
  const broken = await insert('broken')
  t.strictSame([broken?.code, broken?.current, broken?.cause instanceof Error], ['CONDITION_FAILED', undefined, true])
})

collectionTest(t, 'of concurrent inserts, only those of the same key fail', async (t, { db, other }) => {
  const race = async (body: (tx: Transaction<string>) => unknown): Promise<string[]> => {
    const errors = await Promise.all(
      Array.from({ length: 30 }, (_, at) => errorOf((at % 2 ? db : other).transact(body)))
    )
    return errors.flatMap(error => error?.message ?? [])
  }
  const insertNext = async (tx: Transaction<string>): Promise<void> => {
    const id = Number((await tx.get('last'))?.value ?? 0) + 1
    tx.put('last', String(id))
    tx.put(`id/${id}`, '', ifAbsent)
  }
  t.strictSame([await race(insertNext), await db.count({ prefix: 'id/' })], [[], 30])
  t.strictSame(
    await race(tx => tx.put('é', '', ifAbsent)),
    new Array(29).fill("not applied: 'é' must not exist, but it does")
  )
})

collectionTest(t, 'the function runs again if its key is taken before the commit', async (t, { db, other }) => {
  let runs = 0
  await db.transact(async tx => {
    await tx.get('first')
    tx.put(`k${++runs}`, 'own', ifAbsent)
    await other.put('k1', 'other')
  })
  t.strictSame(
    (await db.getMany(['k1', 'k2'])).map(entry => entry?.value),
    ['other', 'own']
  )
})

collectionTest(t, 'a duplicate adds no job, and an insert can expire', async (t, world) => {
  const mails = createQueue(world.db, 'mails')
  const invite = () =>
    world.db.transact(tx => {
      tx.in(mails).add('welcome')
      tx.put('invitation', '', { ...ifAbsent, ttl: '2s' })
    })
  await invite()
  await t.rejects(invite(), { code: 'CONDITION_FAILED' })
  await world.sleep(5_000)
  await invite()
  t.equal((await mails.counts()).waiting, 2)
})
