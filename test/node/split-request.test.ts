// How the results of several records become the one answer to their request.
import { t } from 'tap'
import { SplitRequest } from '../../lib/node/requests/split-request.ts'
import { endRefusals, refusedWrite, type WriteResult } from '../../lib/node/write-result.ts'
import { type CommandResult, outOfOrderError } from '../../lib/protocol/command-result.ts'
import { commandProposal, sessionOf } from '../helpers/machine/machine-harness.ts'

const interrupted = refusedWrite('UNAVAILABLE', 'not-applied', 'the leader has stopped')
const success = { status: 0, revision: 2, answer: null }

function setUp(count: number) {
  const answers: WriteResult[] = []
  const proposal = commandProposal({ session: sessionOf(0, 1), serial: 5, commands: Array(count).fill('plain') })
  const split = new SplitRequest({ proposal, deadline: Infinity, forwarded: false, done: each => answers.push(each) })
  const fates = () => answers.map(answer => (answer.kind === 'refused' ? `${answer.code} ${answer.fate}` : answer.kind))
  return { split, answers, fates, append: () => split.nextRecord([Uint8Array.of(1)]) }
}

function answerOf(result: CommandResult | null): WriteResult {
  const results = result === null ? { each: null, refused: outOfOrderError } : { each: [result], refused: null }
  return { kind: 'answer', answer: { index: 1, term: 1, serial: 0, count: 1, revision: 2, ...results } }
}

t.test('a request is not-applied only while none of its records is in the log', async t => {
  for (const [appended, applied] of [
    [0, 0],
    [1, 0],
    [1, 1],
    [2, 1]
  ] as const) {
    const { split, append, fates } = setUp(3)
    const records = Array.from({ length: appended }, append)
    for (const { done } of records.slice(0, applied)) done(answerOf(success))
    split.refuse(interrupted)
    for (const { done } of records.slice(applied)) done(endRefusals.stopped)
    t.strictSame(fates(), [appended === 0 ? 'UNAVAILABLE not-applied' : 'UNAVAILABLE unknown'])
  }
})

t.test('the refusal of a later record leaves the fate of the request unknown', async t => {
  for (const [result, code] of [
    [answerOf(null), 'UNAVAILABLE'],
    [endRefusals.stopped, 'STOPPED']
  ] as const) {
    const { append, fates } = setUp(2)
    append().done(answerOf(success))
    append().done(result)
    t.strictSame(fates(), [`${code} unknown`])
  }
})

t.test('beyond 48 MiB, results and reasons are left out, but the labels of failures stay', async t => {
  const { append, answers } = setUp(4)
  const answer = Uint8Array.of(7)
  const failure = { status: 3, revision: 2, answer }
  const results = [
    { ...failure, reason: 'x'.repeat(48 * 2 ** 20 - 2) },
    { ...success, answer },
    { ...success, answer },
    { ...failure, reason: 'no' }
  ]
  for (const result of results) append().done(answerOf(result))
  t.strictSame(
    answers.map(each => each.kind === 'answer' && [each.answer.serial, each.answer.each!.slice(1)]),
    [[5, [{ ...success, answer }, success, failure]]]
  )
})
