// The checks for reads of earlier revisions: they accept every allowed result, and no other.
import { t } from 'tap'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import { HistoryChecker, type HistoryQuery } from '../../lib/sim/checks/history-checker.ts'
import { OracleStore } from '../../lib/sim/oracle/store.ts'

const [first, second, present] = [2, 3, 4]
const broken = { name: 'Violation', message: /^IK1: / }

function harness(compacted = 0, corrupt = false): { readonly store: OracleStore; readonly checker: HistoryChecker } {
  const store = new OracleStore()
  store.add([
    { key: 'a', value: '1' },
    { key: 'b', value: '1' }
  ])
  store.add([{ key: 'a', value: '2' }])
  store.add([{ key: 'a', value: null }])
  return {
    store,
    checker: new HistoryChecker(
      store,
      () => compacted,
      () => corrupt
    )
  }
}

function at(revision: number, { known = present, compacted = 0 } = {}): HistoryQuery {
  return { revision, known, compactedRevision: compacted, name: 'a reader' }
}

t.test('only the entries of the revision are accepted', async t => {
  const { store, checker } = harness()
  const stood = store.history.range('', null, first)
  t.match(stood, [
    { key: 'a', value: '1' },
    { key: 'b', value: '1' }
  ])
  t.match(store.history.range('', 'b', second), [
    { key: 'a', value: '2', createRevision: 2, modRevision: 3, version: 2 }
  ])
  t.match(store.history.range('', null, present), [{ key: 'b' }])
  checker.checkEntries(at(first), stood, stood)
  checker.checkCount(at(first), 2, 2)
  checker.checkEntries(at(present), [null], [null])
  const newer = store.history.get('a', second)
  t.throws(() => checker.checkEntries(at(first), stood, [newer, stood[1]!]), broken, 'an entry of a newer revision')
  t.throws(() => checker.checkEntries(at(first), stood, stood.slice(1)), broken, 'a missing entry')
  t.throws(() => checker.checkEntries(at(present), [null], [newer]), broken, 'a deleted entry')
  t.throws(() => checker.checkCount(at(first), 2, 1), broken)
  for (const field of ['version', 'createRevision', 'modRevision'] as const) {
    const other = { ...stood[0]!, [field]: 9 }
    t.throws(() => checker.checkEntries(at(first), stood, [other, stood[1]!]), broken, field)
  }
})

t.test('revisions below the compaction revision are refused, and the error names it', async t => {
  const { checker } = harness(second)
  const compacted = (said: number): StrettoError =>
    new StrettoError('COMPACTED', `nothing below ${said} can be read`, { fate: 'not-applied' })
  checker.checkError(at(first), compacted(second))
  t.throws(() => checker.checkError(at(second), compacted(second)), broken, 'this revision can be read')
  t.throws(() => checker.checkError(at(first), compacted(present)), broken, 'the named revision is too high')
  t.throws(() => checker.checkError(at(first), compacted(first)), broken, 'the named revision could be read')
  t.throws(() => checker.checkError(at(first), new StrettoError('COMPACTED', 'gone')), broken, 'no revision is named')
  t.throws(
    () => checker.checkCount(at(first, { compacted: second }), 2, 2),
    broken,
    'a compacted revision must not be served'
  )
  checker.checkCount(at(second, { compacted: second }), 2, 2)
})

t.test('only future revisions are refused as such', async t => {
  const { checker } = harness()
  const future = new StrettoError('FUTURE_REVISION', 'not yet')
  checker.checkError(at(present + 1), future)
  t.throws(() => checker.checkError(at(present), future), broken, 'this revision exists')
  checker.checkError(at(present, { known: second }), future)
  t.throws(() => checker.checkCount(at(present + 1), 1, 1), broken)
  checker.checkError(at(present), new StrettoError('TIMED_OUT', 'no answer'))
})

t.test('CORRUPT is accepted only after corruption', async t => {
  const corrupt = new StrettoError('CORRUPT', 'a row is none')
  t.throws(() => harness().checker.checkError(at(first), corrupt), broken)
  harness(0, true).checker.checkError(at(first), corrupt)
})

t.test('after corruption, a revision may be refused if it needs a replaced value of the compacted log', async t => {
  const compacted = new StrettoError('COMPACTED', `nothing below ${first} can be read`)
  const { checker } = harness(first, true)
  t.doesNotThrow(() => checker.checkError(at(first), compacted))
  t.throws(() => checker.checkError(at(second), compacted), broken, 'its values are in the log or in the state')
  t.throws(() => harness(second, true).checker.checkError(at(first), compacted), broken, 'it names a wrong revision')
})
