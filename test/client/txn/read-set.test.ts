// A commit compares each key that its run has read, once, and nothing else.
import { t } from 'tap'
import { uncommittedRead } from '../../../lib/client/contention/key-read.ts'
import { ReadSet } from '../../../lib/client/txn/read-set.ts'
import { decodeText, encodeText } from '../../../lib/client/values/encoding.ts'
import { Crowd } from '../contention/crowd.ts'

t.test('a read without a comparison of its value stops the commit', async t => {
  const read = uncommittedRead('seat', { value: encodeText('ada'), leaseId: 0 })
  for (const comparisons of [[], read.comparisons.filter(({ target }) => target === 'leaseId')]) {
    const reads = new ReadSet()
    reads.addKeys([{ ...read, comparisons }])
    t.throws(() => reads.toComparisons(), { name: 'AssertionError' })
  }
})

t.test('repeated reads, reads of own puts and reads that end after the function add no comparison', async t => {
  const crowd = await Crowd.start()
  await crowd.sim.end(crowd.db(0).put('range/a', ''))
  const reads = await crowd.sim.end(
    crowd.db(0).transact(async tx => {
      await Promise.all([tx.get('twice'), tx.getMany(['twice', 'twice']), tx.get('range/a')])
      await tx.range({ prefix: 'range/' })
      tx.put('own', '')
      tx.increment('counter')
      await tx.get('own')
      void tx.get('late')
      void tx.range({ prefix: 'late/' })
      return tx.in({ joinTransaction: attempt => attempt.reads })
    })
  )
  t.strictSame(
    reads
      .toComparisons()
      .map(({ from }) => decodeText(from))
      .toSorted(),
    ['range/', 'range/a', 'twice']
  )
})
