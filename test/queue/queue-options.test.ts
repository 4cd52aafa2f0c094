// Arguments that are refused before a request is sent.
import t from 'tap'
import { createQueue } from '../../lib/queue/queue.ts'
import { parseAddOptions } from '../../lib/queue/queue-options.ts'

const now = Date.UTC(2030, 0)

void t.test('only a number of the past that is a date from 2001 on in seconds is refused', async t => {
  for (const at of [1e9, now / 1000, 1e11 - 1])
    t.throws(() => parseAddOptions({ at }, now), { code: 'BAD_REQUEST', message: /looks like seconds/ })
  for (const at of [0, 1e9 - 1, 1e11, now, new Date(1e9)]) t.equal(parseAddOptions({ at }, now).time, null)
  t.equal(parseAddOptions({ at: now + 0.5 }, now).time, now + 1)
  t.equal(parseAddOptions({ at: 2e9 }, 1e9).time, 2e9, 'a test may have set the clock to 1970')
})

void t.test('a queue without a client is refused with the order of the arguments', async t => {
  for (const db of [undefined, null, {}, 'mail'])
    t.throws(() => createQueue(db as never, 'mail'), { code: 'BAD_REQUEST', message: /and then the name/ })
})
