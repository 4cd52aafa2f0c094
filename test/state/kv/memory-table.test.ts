// The state in memory: versions for open views, and the positions of earlier versions.
import fc from 'fast-check'
import { t } from 'tap'
import { Memtable, VersionChain } from '../../../lib/state/kv/table/memtable.ts'
import { StateTable } from '../../../lib/state/kv/table/state-table.ts'
import { Version } from '../../../lib/state/kv/table/version.ts'
import { createStateFiles } from '../../../lib/storage/files/state-files.ts'
import { MemtableKeys } from '../../../lib/storage/rows/memtable-keys.ts'
import { bytes, text } from './harness.ts'

/** Nothing is read from disk. */
const closed = createStateFiles('unused')

function versionOf(key: string, revision: number, value: string): Version {
  const version = new Version(key, revision, revision, 0)
  version.setValue(bytes(`padding${value}`), 7, value.length)
  return version
}

/** What a view at this revision reads from the memtable. */
function versionAt(memtable: Memtable, key: string, revision: number): Version | undefined {
  return memtable.keys.get(key)?.at(revision)
}

void t.test('keys that are overwritten repeatedly keep few blocks in memory', async t => {
  const table = new StateTable(closed, 1_000_000)
  const blockBytes = 100_000
  const origin = { group: 0, count: 1, term: 1, previousChain: 0, chain: 0, membership: null }
  /** As a block of the log brings it, among values that others have replaced since. */
  const write = (key: string, at: number): void => {
    const block = new Uint8Array(blockBytes).fill(at % 256)
    const previous = table.find(key) ?? null
    table.revision++
    table.active.pin({ ...origin, first: at, bytes: block })
    table.write(key, previous, at, 0).setValue(block, at, at % 1_000)
  }
  const bound = 7_000_000
  let most = 0
  for (let at = 1; at <= 1_000; at++) {
    write(`k${at % 10}`, at)
    table.releaseBlocks()
    most = Math.max(most, table.unflushedBytes)
  }
  t.ok(most < bound, `${most} bytes at most, of ${1_000 * blockBytes}`)
  for (let at = 991; at <= 1_000; at++) {
    const { value } = table.find(`k${at % 10}`)!
    t.ok(value.length === at % 1_000 && value.every(byte => byte === at % 256), `the value of write ${at}`)
  }
  const view = table.openView()
  for (let at = 1_001; at <= 1_100; at++) {
    write(`k${at % 10}`, at)
    table.releaseBlocks()
  }
  t.ok(table.unflushedBytes > bound, 'what a view may still read stays where it is')
  const seen = versionAt(table.active, 'k9', view.revision)!
  t.ok(seen.value.length === 999 && seen.value.every(byte => byte === 999 % 256))
  table.closeView(view)
  table.releaseBlocks()
  t.ok(table.unflushedBytes < bound)
})

void t.test('the keys of several memtables are merged in order, without duplicates', async t => {
  const text = fc.string({ minLength: 1, maxLength: 2, unit: fc.constantFrom('a', 'b', 'c', 'd', '\0', '\xff') })
  const range = fc.record({ from: text, to: fc.option(text), reverse: fc.boolean() })
  fc.assert(
    fc.property(
      fc.array(fc.uniqueArray(text, { maxLength: 40 }), { maxLength: 3 }),
      range,
      (lists, { from, to, reverse }) => {
        const memtables = lists.map((list, number) => {
          const memtable = new Memtable(number + 1)
          for (const key of list) memtable.keys.set(key, new VersionChain(versionOf(key, 1, '')))
          return memtable
        })
        const keys = new MemtableKeys(memtables, { from, to, reverse })
        const found: string[] = []
        while (keys.key !== null) found.push(keys.take(key => key)!)
        const expected = [...new Set(lists.flat())].filter(key => key >= from && (to === null || key < to)).toSorted()
        t.same(found, reverse ? expected.toReversed() : expected)
      }
    )
  )
})

void t.test('a view reads the values of its revision, and keeps one value of each changed key', async t => {
  const table = new StateTable(closed, 1000)
  const write = (value: string) => {
    const known = table.find('k') ?? null
    table.revision++
    table.write('k', known, 1, 0).setValue(bytes(value), 0, value.length)
  }
  const at = (revision: number) => versionAt(table.active, 'k', revision)
  write('one')
  const first = table.openView()
  write('two')
  write('three')
  const second = table.openView()
  for (let number = 0; number < 5000; number++) write(`n${number}`)
  t.equal(text(at(first.revision)!.value), 'one')
  t.equal(text(at(second.revision)!.value), 'three')
  t.equal(text(at(table.revision)!.value), 'n4999')
  t.equal(at(1), undefined)
  const values = (): string[] => {
    const found: string[] = []
    for (let version = table.find('k') ?? null; version !== null; version = version.older)
      if (version.holdsValue) found.push(text(version.value))
    return found
  }
  t.same(values(), ['n4999', 'three', 'one'])
  t.equal(table.keptCount, 2)
  table.closeView(first)
  table.closeView(second)
  t.equal(table.keptCount, 0)
  t.same(values(), ['n4999'])
})

void t.test('a view that stays open keeps no versions of later memtables', async t => {
  const table = new StateTable(closed, 1_000_000)
  const write = (key: string): void => {
    const known = table.find(key) ?? null
    table.revision++
    table.write(key, known, 1, 0).setValue(bytes(key), 0, key.length)
  }
  const flush = (): void => {
    for (const version of table.freeze().versions.values()) table.cache.put(version.copy())
    table.flushed({ revision: table.revision, compacted: 0 })
  }
  write('k')
  const slow = table.openView()
  write('k')
  for (let round = 0; round < 10; round++) {
    flush()
    for (let at = 0; at < 500; at++) {
      write('k')
      table.closeView(table.openView())
    }
  }
  const last = table.find('k')!
  t.ok(last.older!.holdsValue, 'until a flush, or until there are many')
  flush()
  t.notOk(last.older!.holdsValue)
  t.equal(table.keptCount, 1, 'only the version that the view reads')
  t.equal(versionAt(slow.memtables[0]!, 'k', slow.revision)?.modRevision, slow.revision)
  table.closeView(slow)
  t.equal(table.keptCount, 0)
})

void t.test(
  'beyond their memory, views end that wait for their clients, and no others are asked at each opening',
  async t => {
    const table = new StateTable(closed, 1000, 1_000_000)
    let asked = 0
    const busy = Array.from({ length: 1000 }, () =>
      table.openView(() => {
        asked++
        return false
      })
    )
    t.ok(asked > 0 && asked < 10 * busy.length, `${asked} questions to ${busy.length} readers`)
    for (const view of busy) table.closeView(view)
    for (let opened = 0; opened < 100; opened++) {
      const view = table.openView(() => {
        table.closeView(view)
        return true
      })
      t.ok(table.viewCount < 5)
    }
  }
)
