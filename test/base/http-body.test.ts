// Which bodies of HTTP wait for memory, and how much of it they hold.
import type { IncomingMessage } from 'node:http'
import { PassThrough } from 'node:stream'
import { setImmediate as nextTurn } from 'node:timers/promises'
import fc from 'fast-check'
import { t } from 'tap'
import { withBody } from '../../lib/base/process/http-body.ts'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { RequestMemory, smallRequestBytes } from '../../lib/base/request-memory.ts'
import { isAllFree } from '../helpers/node/free-memory.ts'

const bytesMax = 200_000
/** Its time stands still, so it never admits a request for having waited long. */
const memory = new RequestMemory({ ...realEnv(), after: () => () => {} }, 2 * bytesMax)

function requestOf(chunks: readonly Buffer[], isAnnounced: boolean): IncomingMessage {
  const stream = new PassThrough({ objectMode: true })
  for (const chunk of chunks) stream.write(chunk)
  const headers = isAnnounced ? { 'content-length': String(Buffer.concat(chunks).length) } : {}
  return Object.assign(stream.end(), { headers }) as never
}

t.test('a body of any chunks is read whole or refused, and its memory is free afterwards', async t => {
  const sizes = fc.array(fc.integer({ min: 1, max: 70_000 }))
  const property = fc.asyncProperty(sizes, fc.boolean(), async (lengths, isAnnounced) => {
    const chunks = lengths.map((length, at) => Buffer.alloc(length, at + 1))
    const sent = Buffer.concat(chunks)
    const got = await withBody(requestOf(chunks, isAnnounced), memory, bytesMax, read => read()).catch(
      error => error.code
    )
    return (sent.length > bytesMax ? got === 'TOO_LARGE' : sent.equals(got)) && isAllFree(memory)
  })
  await t.resolves(
    fc.assert(property, {
      examples: [
        [[bytesMax], true],
        [[bytesMax], false]
      ]
    })
  )
})

t.test('while the memory is full, a small body is read and a large one is not', async t => {
  for (const isAnnounced of [true, false]) {
    const release = memory.reserve(2 * bytesMax, () => {})
    const large = requestOf(
      Array.from({ length: 5 }, () => Buffer.alloc(40_000)),
      isAnnounced
    )
    const waiting = withBody(large, memory, bytesMax, read => read())
    const small = requestOf([Buffer.alloc(smallRequestBytes - 1), Buffer.alloc(1)], isAnnounced)
    t.equal((await withBody(small, memory, bytesMax, read => read())).length, smallRequestBytes)
    await nextTurn()
    t.equal(large.readableLength, isAnnounced ? 5 : 3, 'the chunks that are unread')
    release()
    t.equal((await waiting).length, bytesMax)
  }
})

t.test('a complete body holds only its own size until it is answered', async t => {
  const answers: (() => void)[] = []
  const calls = Array.from({ length: 5 }, () =>
    withBody(requestOf([Buffer.alloc(69_999), Buffer.alloc(1)], false), memory, bytesMax, async read => {
      await read()
      await new Promise<void>(resolve => answers.push(resolve))
    })
  )
  for (const count of [3, 2]) {
    await nextTurn()
    t.equal(answers.length, count)
    for (const answer of answers.splice(0)) answer()
  }
  await Promise.all(calls)
  t.ok(isAllFree(memory))
})
