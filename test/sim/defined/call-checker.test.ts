// The checker of calls reports each kind of answer that contradicts the committed history.
import { t } from 'tap'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { callKind, packCall } from '../../../lib/machine/calls.ts'
import { CallChecker } from '../../../lib/sim/defined/call-checker.ts'
import { CommittedHistory, fingerprintOf } from '../../../lib/sim/defined/committed-history.ts'

const add = packCall({ kind: callKind.application, name: 'add', input: undefined })
const count = packCall({ kind: callKind.application, name: 'count', input: undefined })
const resultAt = (revision: number) => ({ revision, answer: Uint8Array.of(revision) })

/** Two commands are committed, at the revisions 2 and 3. Each answer is its revision. */
class Calls {
  readonly checker: CallChecker

  constructor() {
    const history = new CommittedHistory()
    for (const { revision, answer } of [2, 3].map(resultAt)) {
      history.commands.set(revision, { operationId: `s-${revision}`, calls: new Set([fingerprintOf(add)]), answer })
      history.onRead(fingerprintOf(count), answer, revision)
    }
    this.checker = new CallChecker(history, violation => {
      throw violation
    })
  }

  add(revision: number, answer: Uint8Array | null = resultAt(revision).answer): Promise<unknown> {
    return this.checker.propose(add, async () => ({ revision, answer }))
  }

  count(revision: number, isStale = false): Promise<unknown> {
    return this.checker.query(count, isStale, async () => resultAt(revision).answer)
  }

  fail(fate: 'unknown' | 'not-applied'): Promise<unknown> {
    return this.checker
      .propose(add, () => Promise.reject(new StrettoError('TIMED_OUT', 'late', { fate })))
      .catch(String)
  }
}

const contradictions: readonly (readonly [string, RegExp, (calls: Calls) => Promise<unknown>])[] = [
  ['a result without a commit', /not committed/, calls => calls.add(4)],
  ['one commit for two calls', /not committed/, calls => Promise.all([calls.add(2), calls.add(2)])],
  ['a wrong result', /another result/, calls => calls.add(2, Uint8Array.of(9))],
  ['a small result that is missing', /another result/, calls => calls.add(2, null)],
  ['a command before an earlier query', /had seen revision 3/, calls => calls.count(3).then(() => calls.add(3))],
  ['a query before an earlier command', /since revision 3/, calls => calls.add(3).then(() => calls.count(2))],
  [
    'the resolution of another command',
    /not committed/,
    async ({ checker }) => checker.onResolved('s-2', { applied: resultAt(3) })
  ]
]

for (const [name, message, run] of contradictions)
  t.test(`it reports ${name}`, async t => void (await t.rejects(run(new Calls()), { message })))

for (const fate of ['unknown', 'not-applied', 'resolved as not applied'] as const) {
  t.test(`a committed command whose fate is ${fate}`, async t => {
    const calls = new Calls()
    await calls.fail(fate === 'not-applied' ? fate : 'unknown')
    await calls.add(3)
    await calls.count(2, true)
    if (fate === 'resolved as not applied') calls.checker.onResolved('s-2', 'not-applied')
    if (fate === 'unknown') t.doesNotThrow(() => calls.checker.checkFates())
    else t.throws(() => calls.checker.checkFates(), /reported as not applied/)
  })
}
