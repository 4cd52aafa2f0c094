// The frame that delivers changes to watches: who receives which, and malformed ones.
import { t } from 'tap'
import { pack } from '../../lib/protocol/msgpack.ts'
import { readEvents, writeEvents } from '../../lib/protocol/watch.ts'

/** As many changes as there are bytes. */
const readChanges = (bytes: Uint8Array): number[] => [...bytes]
const changes = Uint8Array.from([1, 2, 3])

t.test('each watch gets all changes, or those at its places', async t => {
  const receivers = [
    { number: 5, positions: null },
    { number: 70_000, positions: [0, 2] },
    { number: 4_294_967_295, positions: [] }
  ]
  for (const some of [receivers, receivers.slice(0, 1), receivers.slice(1, 2), []]) {
    const frame = writeEvents(9, changes, some)
    t.same(readEvents(frame, readChanges), { revision: 9, changes: [1, 2, 3], receivers: some })
  }
})

t.test('a frame with malformed receivers is refused', async t => {
  const malformed = {
    'a place after the last change': [[5, 3]],
    'a negative number': [-1],
    'a fraction': [1.5],
    'no number': [[]],
    text: ['5'],
    'no array': 5
  }
  for (const [name, receivers] of Object.entries(malformed)) {
    const frame = writeEvents(9, changes, pack(receivers))
    t.throws(() => readEvents(frame, readChanges), { code: 'BAD_REQUEST' }, name)
  }
  const whole = writeEvents(9, changes, pack([5]))
  for (const bytes of [pack([5]).subarray(0, 1), new Uint8Array([...pack([5]), 0])]) {
    t.throws(() => readEvents(writeEvents(9, changes, bytes), readChanges), { code: 'BAD_REQUEST' })
  }
  t.throws(() => readEvents(whole.subarray(0, 22), readChanges), { code: 'BAD_REQUEST' })
})
