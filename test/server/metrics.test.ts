// Histograms of /metrics: what they count, their text, and that a request costs no memory.
import { t } from 'tap'
import { concatBytes } from '../../lib/base/bytes.ts'
import { type ErrorCode, numberOfCode } from '../../lib/base/errors/errors.ts'
import { LatencyHistogram } from '../../lib/base/latency-histogram.ts'
import { encodeWriteResult, outcomeOf } from '../../lib/node/run/write-outcome.ts'
import { refusedWrite, type WriteResult } from '../../lib/node/write-result.ts'
import { type CommandResult, sessionExpiredError } from '../../lib/protocol/command-result.ts'
import { commandOp, packCommand } from '../../lib/protocol/kv/commands.ts'
import { pack } from '../../lib/protocol/msgpack.ts'
import { recordKind, recordOffset } from '../../lib/protocol/record.ts'
import { writeStageTimings } from '../../lib/protocol/timings.ts'
import { readRequest } from '../../lib/server/clients/client-request.ts'
import { RequestTimes } from '../../lib/server/clients/request-observers.ts'
import { histogramText } from '../../lib/server/http/metrics.ts'
import { describeKvRequest } from '../../lib/server/kv-request-content.ts'
import { commandFrame, getsOf, questionFrame } from '../helpers/machine/kv-frames.ts'

t.test('a duration counts in its bucket and all above it', async t => {
  const histogram = new LatencyHistogram()
  histogram.observe(1)
  histogram.observe(1.1, 3)
  histogram.observe(60_000)
  const text = histogramText('x_seconds', 'Help.', [{ labels: 'a="b"', histogram }])
  for (const line of [
    '# TYPE x_seconds histogram',
    'x_seconds_bucket{a="b",le="0.0005"} 0',
    'x_seconds_bucket{a="b",le="0.001"} 1',
    'x_seconds_bucket{a="b",le="0.0025"} 4',
    'x_seconds_bucket{a="b",le="10"} 4',
    'x_seconds_bucket{a="b",le="+Inf"} 5',
    'x_seconds_count{a="b"} 5'
  ])
    t.ok(text.split('\n').includes(line), line)
  t.match(histogramText('x_seconds', 'Help.', [{ labels: '', histogram }]), /^x_seconds_bucket\{le="0\.001"\} 1$/m)
})

t.test('requests are told apart by operation and outcome, and cost no memory', async t => {
  const times = new RequestTimes()
  times.record(commandOp.put, 7, 0, 3)
  times.record(commandOp.put, 1, numberOfCode('NO_SPACE'), 3)
  const growth = Array.from({ length: 5 }, () => {
    const before = process.memoryUsage().heapUsed
    for (let at = 0; at < 100_000; at++) times.record(commandOp.put, 1, 0, 3)
    return process.memoryUsage().heapUsed - before
  })
  // In one of these rounds the code may be compiled, or garbage collected.
  t.ok(growth.sort((a, b) => a - b)[2]! < 400_000, 'less than 4 bytes each')
  const series = times.series().map(({ operation, outcome, histogram }) => [operation, outcome, histogram.counts[4]])
  t.same(series, [
    ['put', 'ok', 500_007],
    ['put', 'no_space', 1]
  ])
})

t.test('each command of a write counts under its own outcome, also if another node has answered', async t => {
  const put = commandFrame([commandOp.put], [commandOp.put], [commandOp.put])
  const applied = { status: 0, revision: 9, answer: null }
  const failed = (code: ErrorCode): CommandResult => ({ status: numberOfCode(code), revision: 9, answer: null })
  const answer = { index: 5, term: 2, serial: 1, count: 3, revision: 9, each: null, refused: null }
  const mixed = { ...answer, each: [failed('CONDITION_FAILED'), applied, failed('FENCED')] }
  const expired = { ...answer, refused: sessionExpiredError }
  const countsAfter = (frame: Uint8Array, result: WriteResult): Record<string, number> => {
    const times = new RequestTimes()
    times.recordWrite(readRequest(frame, 1, 5, describeKvRequest), outcomeOf(result), 2)
    const counts = times.series().map(({ operation, outcome, histogram }) => {
      return [`${operation} ${outcome}`, histogram.counts.reduce((sum, each) => sum + each, 0)] as const
    })
    return Object.fromEntries(counts)
  }
  const explained = writeStageTimings({ number: 1, of: 'write', stagesMs: [1] })
  const cases = [
    [answer, { 'put ok': 3 }],
    [mixed, { 'put ok': 1, 'put condition_failed': 1, 'put fenced': 1 }],
    [
      { ...answer, each: [{ ...applied, status: 999 }, applied, applied] },
      { 'put ok': 2, 'put unavailable': 1 }
    ],
    [expired, { 'put session_expired': 3 }]
  ] as const
  for (const [result, counts] of cases) {
    const own = { kind: 'answer', answer: result } as const
    const bytes = encodeWriteResult(1, own)
    t.same(countsAfter(put, own), counts)
    t.same(countsAfter(put, { kind: 'relayed', bytes }), counts, 'of the leader')
    t.same(countsAfter(put, { kind: 'relayed', bytes: concatBytes([explained, bytes]) }), counts, 'with its timings')
  }
  t.same(countsAfter(put, refusedWrite('NO_SPACE', 'not-applied', 'full')), { 'put no_space': 3 })
  const resolve = new Uint8Array(put)
  resolve[recordOffset.kind] = recordKind.resolve
  t.same(countsAfter(resolve, { kind: 'answer', answer: mixed }), { 'resolve ok': 1 }, 'the outcomes are its answer')
})

t.test('gets that are sent together count one by one', async t => {
  const times = new RequestTimes()
  const keys = Array.from({ length: 300 }, (_, at) => `k${at}`)
  for (const frame of [questionFrame(getsOf('k')), questionFrame(getsOf(...keys))]) {
    const { operation, count } = readRequest(frame, 1, 5, describeKvRequest)
    times.record(operation, count, 0, 2)
  }
  const [gets] = times.series()
  t.equal(gets!.operation, 'get')
  t.equal(
    gets!.histogram.counts.reduce((sum, each) => sum + each, 0),
    301
  )
})

t.test('the operation of a frame is that of its first command or query', async t => {
  const times = new RequestTimes()
  const operationOf = (frame: Uint8Array): string => {
    times.record(readRequest(frame, 1, 0, describeKvRequest).operation, 1, 0, 1)
    return times.series().at(-1)!.operation
  }
  const key = new TextEncoder().encode('k')
  const put = packCommand({ op: 'put', key, value: key, ifRevision: null, previous: false })
  t.equal(operationOf(commandFrame(put)), 'put')
  t.equal(operationOf(questionFrame(getsOf('k'))), 'get')
  t.equal(operationOf(commandFrame([commandOp.txn, [], [], []])), 'txn')
  t.equal(operationOf(commandFrame(77)), 'command')
  t.equal(operationOf(questionFrame(pack([key, null, 0, 0, 0]), { scan: true })), 'range')
})
