// A signal ends each call immediately, with its reason and the true fate, and the call leaves nothing behind.

import { getEventListeners } from 'node:events'
import { t } from 'tap'
import { Client } from '../../../lib/client/kv-client.ts'
import { type Breaches, checkPromise, early, endOf, late, type Subject, untrueFate } from './check.ts'
import type { Connection } from './families.ts'
import { rows } from './table.ts'

const rowsWithSignal = rows.filter(({ lacksSignal }) => !lacksSignal)

checkPromise(t, 'signal', rowsWithSignal, subject => {
  const { ms } = subject.usual.outcome
  return {
    'if it never aborts': () => keepSignal(subject),
    'before the call': () => abortCall(subject, { isAborted: true }),
    'in the same tick': () => abortCall(subject, {}),
    early: () => abortCall(subject, { afterMs: early * ms }),
    late: () => abortCall(subject, { afterMs: late * ms }),
    'in an embedded node': () => abortCall(subject, { afterMs: early * ms, isEmbedded: true }),
    'without a quorum': () => abortCall(subject, { afterMs: 200, lacksQuorum: true }),
    'without a quorum, behind a write': () =>
      abortCall(subject, { afterMs: 200, lacksQuorum: true, isBehindWrite: true })
  }
})

/** One signal may serve all calls of a program, so a call that has ended must not stay among its listeners. */
async function keepSignal({ stage, row, usual }: Subject): Promise<Breaches> {
  const trial = await stage.begin(row)
  const { signal } = new AbortController()
  const outcome = await trial.call({ signal })
  const hasListener = getEventListeners(signal, 'abort').length > 0
  await trial.db.close()
  return [outcome.text !== usual.outcome.text && endOf(outcome), hasListener && 'leaves a listener']
}

async function abortCall(
  subject: Subject,
  { isAborted = false, afterMs = 0, lacksQuorum = false, isBehindWrite = false, isEmbedded = false }
): Promise<Breaches> {
  const { stage, row } = subject
  const trial = await stage.begin(row, { isEmbedded })
  const aborting = new AbortController()
  const reason = new Error('aborted')
  const outage = lacksQuorum ? stage.loseQuorum() : null
  const write = isBehindWrite ? stage.writeOther(trial.db) : null
  if (isAborted) aborting.abort(reason)
  const call = trial.call({ signal: aborting.signal }, 3_000)
  if (afterMs > 0) await stage.testbed.sleep(afterMs)
  aborting.abort(reason)
  const outcome = await call
  await (outage?.recover() ?? stage.testbed.sleep(200))
  await write
  const state = await trial.state()
  const hasRequests = !isIdle(trial.db)
  const closing = await stage.outcomeOf(() => trial.db.close())
  await stage.testbed.sleep(50)

  // A call may succeed instead, if it has nearly ended or needs no quorum.
  const hasFailed = outcome.error !== undefined
  return [
    outcome.ms > afterMs + 20 && `ends ${Math.round(outcome.ms - afterMs)} ms after the abort, and ${endOf(outcome)}`,
    (hasFailed ? outcome.error !== reason : isAborted) && endOf(outcome),
    untrueFate(subject, outcome, state),
    getEventListeners(aborting.signal, 'abort').length > 0 && 'leaves a listener',
    hasFailed && hasRequests && !row.hasWorker && 'leaves a request',
    closing.ms > 100 && `delays a later close by ${Math.round(closing.ms)} ms`,
    stage.hasTimers(trial.db) && 'leaves a timer'
  ]
}

function isIdle(db: Connection): boolean {
  return (db instanceof Client ? db['sessionClient'] : db).isIdle
}
