// When the thread of a node collects its garbage.
import { setImmediate as turn } from 'node:timers/promises'
import { t } from 'tap'
import { collectWhenIdle, ownHeap } from '../../../lib/embedded/thread/idle-collection.ts'

t.test('a thread collects once after a burst, and neither during it nor with a large heap', async t => {
  const heap = { mebibytes: 10, activeMs: 0, collections: 0 }
  let check = (): void => {}
  const after = (_: number, next: () => void) => {
    check = next
    return () => {}
  }
  const collect = async (): Promise<void> => {
    heap.collections++
    heap.mebibytes = 50
  }
  collectWhenIdle({ after }, { bytes: () => heap.mebibytes * 2 ** 20, activeMs: () => heap.activeMs, collect })
  const collectionsAfter = async (mebibytes: number, activeMs: number): Promise<number> => {
    heap.mebibytes = mebibytes
    heap.activeMs += activeMs
    check()
    await turn()
    return heap.collections
  }
  t.equal(await collectionsAfter(20, 50), 0, 'little garbage')
  t.equal(await collectionsAfter(130, 4_000), 0, 'busy')
  t.equal(await collectionsAfter(130, 50), 1, 'idle')
  t.equal(await collectionsAfter(55, 50), 1, 'what has survived is not garbage')
  t.equal(await collectionsAfter(900, 50), 1, 'a large heap')
  t.equal(await collectionsAfter(100, 50), 2, 'after the next burst')
})

t.test('a collection frees what is no longer used', async t => {
  const garbage = new WeakRef({})
  await turn()
  await ownHeap.collect()
  t.equal(garbage.deref(), undefined)
})

t.test('the size of a heap includes its buffers, and its active time grows with work', async t => {
  await turn()
  const activeMs = ownHeap.activeMs()
  // Its pages are never touched, so it takes no memory.
  const buffer = new ArrayBuffer(2 ** 30)
  t.ok(ownHeap.bytes() > buffer.byteLength)
  await turn()
  t.ok(ownHeap.activeMs() > activeMs)
})
