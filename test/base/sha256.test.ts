// The SHA-256 of web pages gives the same digests as that of Node.
import { createHash } from 'node:crypto'
import { t } from 'tap'
import { toHex } from '../../lib/base/bytes.ts'
import { sha256 } from '../../lib/base/checksum/sha256-browser.ts'

t.test('each length of the last block, and a long message', async t => {
  const lengths = [...Array.from({ length: 200 }, (_, length) => length), 1_000_003]
  const messages = lengths.map(length => Uint8Array.from({ length }, (_, at) => at * at + length))
  t.strictSame(
    messages.map(message => toHex(sha256(message))),
    messages.map(message => createHash('sha256').update(message).digest('hex'))
  )
})
