// The checks of an opened log: it must contain the last acknowledged entry, and the state must end within it.
import { t } from 'tap'
import { blockKey, LogBlockIndex } from '../../../lib/storage/log/block-index.ts'
import { integrityFaults, lastAcknowledged, missingStateFault } from '../../../lib/storage/log/integrity.ts'
import { chainOf, endOf } from '../../helpers/log/log-blocks.ts'

const start = { index: 10, term: 1, chain: 5 }
const blocks = chainOf(start, 2, 3)
const catalogue = new LogBlockIndex(start)
for (const block of blocks) catalogue.push(blockKey(block))
const mark = endOf(blocks[1]!)

t.test('the last acknowledged id', async t => {
  t.same(integrityFaults(catalogue, mark, null), [])
  t.same(integrityFaults(catalogue, start, null), [])
  t.same(integrityFaults(catalogue, { ...mark, chain: 0 }, null), [], 'as another member has told it')
  t.same(
    integrityFaults(catalogue, { index: 9, term: 9, chain: 9 }, null),
    [],
    'below the base the state answers for it'
  )
  for (const other of [
    { ...mark, term: mark.term - 1 },
    { ...mark, chain: mark.chain ^ 1 },
    { ...mark, index: mark.index - 1 },
    { ...start, chain: 6 },
    { ...start, term: 0 }
  ]) {
    t.match(integrityFaults(catalogue, other, null), [/another record at \d+ than was acknowledged/])
  }
  t.match(integrityFaults(catalogue, { ...mark, index: 17 }, null), [/the log ends at 16@2, but 17@2 was acknowledged/])
})

t.test('the state', async t => {
  for (const state of [start, { index: 12, term: 2 }, catalogue.tail])
    t.same(integrityFaults(catalogue, mark, state), [])
  t.same(
    integrityFaults(catalogue, mark, { index: 9, term: 1 }),
    [],
    'a state that ends before the log begins says nothing of the log'
  )
  t.match(missingStateFault(catalogue, { index: 9, term: 1 }), /^the state contains only 9@1, but the log begins after/)
  for (const state of [start, catalogue.tail, null]) t.equal(missingStateFault(catalogue, state), null)
  t.equal(integrityFaults(catalogue, mark, { index: 12, term: 1 }).length, 1)
  t.equal(integrityFaults(catalogue, { ...mark, index: 99 }, { index: 17, term: 2 }).length, 2)
})

t.test('the last acknowledged entry is the later one of both records of it', async t => {
  t.same(lastAcknowledged({ index: 12, term: 1 }, null), { index: 12, term: 1 })
  t.same(lastAcknowledged({ index: 12, term: 1 }, { index: 17, term: 1 }), { index: 17, term: 1 })
  t.same(lastAcknowledged({ index: 12, term: 2 }, { index: 17, term: 1 }), { index: 12, term: 2 })
})
