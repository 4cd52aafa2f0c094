// Which reads a node can shed, and which of them share a backlog.
import { t } from 'tap'
import { Backlogs } from '../../../lib/base/backlog.ts'
import { SharedTurn } from '../../../lib/base/in-turns.ts'
import { noExtension } from '../../../lib/protocol/kv/indexes/extension.ts'
import type { IndexQuery } from '../../../lib/protocol/kv/indexes/query.ts'
import { LongRead, mayBeLong } from '../../../lib/state/kv/queries/long-reads.ts'
import { VirtualTime } from '../../helpers/time/virtual-time.ts'
import { bytes } from './harness.ts'

const page: IndexQuery = {
  op: 'index',
  definition: bytes('by day'),
  namespace: bytes('orders/'),
  values: [],
  bounds: [],
  limit: 0,
  reverse: false,
  countOnly: false,
  atRevision: 0,
  cursor: null,
  pending: [],
  known: null
}
const count = { ...page, countOnly: true }
const extendedPage = { ...page, extension: noExtension }

function newNode() {
  const time = new VirtualTime()
  const env = time.env('node')
  const parts = { env, readTurn: new SharedTurn(env), longReads: new Backlogs() }
  const slice = (read: LongRead): LongRead => (read.readTurn.defer(() => {}), read)
  const begin = (query: IndexQuery, timeoutMs: number, leavesAfterMs = timeoutMs): LongRead => {
    const leavesAt = time.now + leavesAfterMs
    const ended = (): Error | null => (time.now >= leavesAt ? new Error('left') : null)
    return slice(new LongRead({ ...parts, ended }, query, time.now + timeoutMs))
  }
  /** Works on the reads until their callers leave. Shortly before each does, `arrive` begins other reads. */
  const waste = (reads: readonly LongRead[], arrive?: () => LongRead): LongRead[] =>
    reads.flatMap(read => {
      while (read.ended() === null) time.run((slice(read), 10))
      const others = arrive ? Array.from({ length: 5 }, arrive) : []
      read.end(false)
      return others
    })
  /** Begins three counts, which expire over more than half of their timeout. */
  const stagger = (): LongRead[] => [0, 300, 300].map(ms => (time.run(ms), begin(count, 1_000)))
  return { begin, waste, stagger }
}

t.test('a plain page is never shed, because it shares its request with gets', async t => {
  t.strictSame([page, count, extendedPage].map(mayBeLong), [false, true, true])
})

t.test('a rush of counts spares pages, other indexes, and callers with much more time', async t => {
  const { begin, waste, stagger } = newNode()
  waste(stagger(), () => begin(count, 1_000))
  t.match(begin(count, 1_000).ended(), { code: 'OVERLOADED', reason: 'read-shed' })
  for (const read of [
    begin(extendedPage, 1_000),
    begin({ ...count, definition: bytes('other') }, 1_000),
    begin(count, 5_000)
  ])
    t.equal(read.ended(), null)
})

t.test('a rush is recognized if whole waves of reads expire, with an empty backlog between them', async t => {
  for (const size of [2, 20]) {
    const { begin, waste } = newNode()
    const wave = (length: number): LongRead[] => Array.from({ length }, () => begin(count, 1_000))
    waste(wave(size))
    const others = waste(wave(1), () => begin(count, 1_000))
    t.equal(
      others.some(read => read.ended() !== null),
      size === 20
    )
  }
})

t.test('one impatient read fails no other', async t => {
  const { begin, waste } = newNode()
  const others = waste([begin(count, 700)], () => begin(count, 2_000))
  t.strictSame(
    others.filter(read => read.ended() !== null),
    []
  )
})

t.test('a caller that keeps cancelling its reads fails nobody who has stated a timeout', async t => {
  const { begin, waste } = newNode()
  const others = [1, 2, 3, 4, 5].flatMap(() => waste([begin(count, 60_000, 100)], () => begin(count, 60_000)))
  t.strictSame(
    others.filter(read => read.ended() !== null),
    []
  )
})
