// `close` waits for each call that was made before it. That call ends as usual, and nothing of the client remains.
import { t } from 'tap'
import { type Breaches, checkPromise, early, endOf, late, type Subject, untrueFate } from './check.ts'
import { rows } from './table.ts'

checkPromise(t, 'close', rows, subject => {
  const { ms } = subject.usual.outcome
  return {
    'in the same tick': () => closeDuringCall(subject, {}),
    early: () => closeDuringCall(subject, { afterMs: early * ms }),
    late: () => closeDuringCall(subject, { afterMs: late * ms }),
    'behind a write': () => closeDuringCall(subject, { isBehindWrite: true }),
    'behind a write that is sent': () => closeDuringCall(subject, { isBehindWrite: true, afterMs: 0.5 }),
    'in an embedded node': () => closeDuringCall(subject, { isEmbedded: true }),
    'on a new client': !subject.row.prepare && (() => closeDuringCall(subject, { isFirstCall: true }))
  }
})

async function closeDuringCall(
  subject: Subject,
  { afterMs = 0, isBehindWrite = false, isFirstCall = false, isEmbedded = false }
): Promise<Breaches> {
  const { stage, row, usual } = subject
  const trial = await stage.begin(row, { isFirstCall, isEmbedded })
  if (isBehindWrite) void stage.writeOther(trial.db)
  const call = trial.call()
  if (afterMs > 0) await stage.testbed.sleep(afterMs)
  const closing = await stage.outcomeOf(() => trial.db.close())
  const outcome = await call
  await stage.testbed.sleep(50)
  const state = await trial.state()

  const mayDiffer = row.endsOnClose === true && !outcome.hangs
  // Where an exception lets `close` end a call, its fate must still be true.
  const isCutShort = outcome.error !== undefined && !row.endsOnClose
  return [
    !mayDiffer && outcome.text !== usual.outcome.text && endOf(outcome),
    isCutShort ? untrueFate(subject, outcome, state) : state !== usual.afterClose && `leaves ${state}`,
    (closing.error !== undefined || closing.ms > 1_000) && `close ${endOf(closing)} after ${Math.round(closing.ms)} ms`,
    stage.hasTimers(trial.db) && 'leaves a timer'
  ]
}
