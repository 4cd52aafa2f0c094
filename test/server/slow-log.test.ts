// The slow log: content of a line, privacy of keys, and rate limit.
import { t } from 'tap'
import { numberOfCode } from '../../lib/base/errors/errors.ts'
import { commandOp, packCommand } from '../../lib/protocol/kv/commands.ts'
import { pack } from '../../lib/protocol/msgpack.ts'
import { ClientIdentity, type ClientRequest, readRequest } from '../../lib/server/clients/client-request.ts'
import { type SlowLine, SlowLog, slowText } from '../../lib/server/clients/slow-log.ts'
import { describeKvRequest } from '../../lib/server/kv-request-content.ts'
import { commandFrame, getsOf, questionFrame } from '../helpers/machine/kv-frames.ts'

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)

function harness(): { log: SlowLog; lines: SlowLine[]; talker: ClientIdentity } {
  const lines: SlowLine[] = []
  const log = new SlowLog(line => lines.push(line))
  const talker = new ClientIdentity('10.0.0.9:4711')
  talker.setName('ann')
  return { log, lines, talker }
}

function asked(arrivedAt: number): ClientRequest {
  return readRequest(putFrame('users/ann'), 1, arrivedAt, describeKvRequest)
}

/** Operation and prefix in the line of a slow request. */
function subjectOf(frame: Uint8Array, isKeyValue = true): Pick<SlowLine, 'operation' | 'prefix'> {
  const { log, lines, talker } = harness()
  log.report(talker, readRequest(frame, 1, 0, isKeyValue ? describeKvRequest : undefined), [], 0, 600)
  const { operation, prefix } = lines[0]!
  return { operation, prefix }
}

function putFrame(key: string, value = bytes('v/w')): Uint8Array {
  return commandFrame(packCommand({ op: 'put', key: bytes(key), value, ifRevision: null, previous: false }))
}

t.test('a line contains the operation and the key up to its last slash', async t => {
  const ofCommand = (...command: Parameters<typeof commandFrame>) => subjectOf(commandFrame(...command))
  const put = (key: string) => subjectOf(putFrame(key))
  t.same(put('users/ann/mail'), { operation: 'put', prefix: 'users/ann/' })
  t.same(put('secret'), { operation: 'put', prefix: '' })
  t.same(put(`${'é'.repeat(100)}/x`), { operation: 'put', prefix: 'é'.repeat(64) })
  t.same(put(`${'x'.repeat(300)}/x`), { operation: 'put', prefix: 'x'.repeat(64) }, 'of more than 255 bytes')
  t.same(ofCommand([commandOp.deleteRange, bytes('a/b'), null]), { operation: 'deleteRange', prefix: 'a/' })
  t.same(ofCommand([commandOp.grant, 1_000]), { operation: 'grant', prefix: '' })
  t.same(ofCommand([commandOp.txn, [[1, 1, bytes('t/x'), 0, 3]], [], []]), { operation: 'txn', prefix: 't/' })
  t.same(ofCommand(77), { operation: 'unknown', prefix: '' })
  t.same(subjectOf(questionFrame(getsOf('r/x'))), { operation: 'get', prefix: 'r/' })
  const scan = questionFrame(pack([bytes('s/x'), null, 0, 0, 0]), { scan: true })
  t.same(subjectOf(scan), { operation: 'range', prefix: 's/' })
  t.same(subjectOf(commandFrame(bytes('a/b')), false), { operation: 'command', prefix: '' })
  t.same(subjectOf(questionFrame(bytes('a/b')), false), { operation: 'question', prefix: '' })
})

t.test('the empty read of a client that has reconnected is no slow request', async t => {
  const { log, lines, talker } = harness()
  log.report(talker, readRequest(questionFrame(pack([])), 1, 0, describeKvRequest), [], numberOfCode('TIMED_OUT'), 5019)
  t.strictSame([lines, log.counters.slowRequests], [[], 0])
})

t.test('invalid bytes do no harm', async t => {
  for (const body of [[], [0xc4], [0xc4, 9, 1], [0xc5, 1], [0xdd], [0xc1], [0x91, 0xcf]]) {
    const frame = questionFrame(Uint8Array.from(body))
    t.match(subjectOf(frame), { operation: 'unknown', prefix: '' })
  }
})

t.test('a line contains the client, all stages and the slowest one', async t => {
  const { log, lines, talker } = harness()
  log.report(talker, asked(1_000), [1, 2.004, 600.129, 0, 0, 5], 0, 1_608.133)
  t.same(lines, [
    {
      client: 'ann',
      address: '10.0.0.9:4711',
      operation: 'put',
      prefix: 'users/',
      ms: 608.13,
      stage: 'sync',
      stages: { queue: 1, append: 2, sync: 600.13, replicate: 0, commit: 0, apply: 5 },
      refused: null,
      suppressed: 0
    }
  ])
  t.equal(slowText(lines[0]!), 'put under "users/" of "ann" took 608.13 ms, most of it in sync')
  log.report(talker, { ...asked(1_000), of: 'read' }, [], numberOfCode('TIMED_OUT'), 7_000)
  t.match(lines[1], { stage: null, stages: {}, refused: 'TIMED_OUT', ms: 6_000 })
  t.match(slowText(lines[1]!), /took 6000 ms, refused: TIMED_OUT$/)
})

t.test('at most five lines in ten seconds; suppressed requests are counted', async t => {
  const { log, lines, talker } = harness()
  for (let at = 0; at < 20; at++) log.report(talker, asked(0), [], 0, 10_000 + at)
  t.equal(lines.length, 5)
  log.report(talker, asked(0), [], 0, 20_000)
  t.equal(lines.length, 6)
  t.equal(lines.at(-1)!.suppressed, 15)
  log.report(talker, asked(0), [], 0, 20_001)
  t.equal(lines.at(-1)!.suppressed, 0)
  t.equal(log.counters.slowRequests, 22)
})
