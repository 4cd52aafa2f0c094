// What the node that has forwarded a write gets of large results.
import { t } from 'tap'
import { encodeForwardedResult } from '../../../lib/node/run/write-outcome.ts'
import { readWriteReply } from '../../../lib/protocol/client.ts'
import type { CommandResult } from '../../../lib/protocol/command-result.ts'
import { peerMessageBytesMax } from '../../../lib/protocol/peer.ts'

t.test('answers that do not fit into a message between nodes are left out, and the others arrive', async t => {
  const result = (bytes: number) => ({ status: 0, revision: 9, answer: new Uint8Array(bytes) })
  const reply = (each: readonly CommandResult[]) => {
    const answer = { index: 5, term: 2, serial: 1, count: each.length, revision: 9, each, refused: null }
    const frame = encodeForwardedResult({ kind: 'answer', answer }, new Uint8Array(100), undefined as never, 0, 0)
    t.ok(frame.length < peerMessageBytesMax - 100, 'the link stays open')
    return readWriteReply(frame).each!.map(one => one!.answer?.length ?? one!.answerTooLarge)
  }
  const large = 4_194_304
  t.same(reply([result(large), result(large), result(large)]), [large, large, large])
  t.same(reply([large, large, large, large, 0, 9].map(result)), [large, large, large, true, 0, 9])
  const refused = { status: 10, revision: 9, answer: null, reason: 'ü'.repeat(large / 2) }
  t.same(reply([refused, refused, refused, refused, result(9)]), [undefined, undefined, undefined, true, 9])
  const partial = { ...refused, answer: new Uint8Array(0) }
  t.same(reply([refused, refused, refused, partial]).at(-1), 0, 'a command that may be half applied keeps its mark')
})
