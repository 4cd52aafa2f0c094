// Without a quorum, each call ends at its timeout, neither sooner nor later, and reports its true fate.
import { t } from 'tap'
import type { Client } from '../../../lib/client/kv-client.ts'
import { concurrently, Load } from '../../tools/scoreboard/testbed/load.ts'
import { type Breaches, checkPromise, early, endOf, late, type Subject, untrueFate } from './check.ts'
import { store } from './families.ts'
import { beginLimited, callLimited, limitMs, overrun, rowsWithLimit, toleranceMs } from './time-limit.ts'

checkPromise(t, 'timeout', rowsWithLimit, subject => {
  const { row, usual } = subject
  return {
    'an outage before the call': () => callInOutage(subject, {}),
    'an early outage': () => callInOutage(subject, { afterMs: early * usual.outcome.ms }),
    'a late outage': () => callInOutage(subject, { afterMs: late * usual.outcome.ms }),
    'behind a write': () => callInOutage(subject, { isBehindWrite: true }),
    'in an embedded node': () => callInOutage(subject, { isEmbedded: true }),
    'on a new client': !row.prepare && (() => callInOutage(subject, { isFirstCall: true })),
    'beside stale reads': row.family.service === store && (() => callInOutage(subject, { hasStaleReads: true }))
  }
})

async function callInOutage(
  subject: Subject,
  { afterMs = 0, isBehindWrite = false, isFirstCall = false, isEmbedded = false, hasStaleReads = false }
): Promise<Breaches> {
  const { stage, usual } = subject
  if (hasStaleReads) await concurrently(200, at => stage.service.writeOther(stage.observer, `${at}`, 'x'.repeat(1_000)))
  const trial = await beginLimited(subject, { isFirstCall, isEmbedded })
  let outage = afterMs === 0 ? stage.loseQuorum() : null
  if (isBehindWrite) void stage.writeOther(trial.db)
  const reads = hasStaleReads ? await startReads(subject, trial.db as Client) : null
  const call = callLimited(subject, trial, 4 * limitMs)
  if (outage === null) {
    await stage.testbed.sleep(afterMs)
    outage = stage.loseQuorum()
  }
  const outcome = await call
  await Promise.all([reads?.stop(), outage.recover()])
  const state = await trial.state()
  await trial.db.close()

  // A call may succeed instead, if it has nearly ended or needs no quorum.
  const { error, ms } = outcome
  return [
    overrun(subject, outcome, limitMs + usual.outcome.ms),
    error !== undefined && error.code !== 'TIMED_OUT' && endOf(outcome),
    error !== undefined && ms < limitMs - toleranceMs && `gives up after ${Math.round(ms)} ms`,
    untrueFate(subject, outcome, state)
  ]
}

/** The nodes go on sending large pages of stale ranges, while other ranges wait for the quorum ahead of the call. */
async function startReads({ stage }: Subject, db: Client): Promise<Load> {
  const poll = (): Promise<unknown> => db.range({ prefix: 'other/', consistency: 'stale' }).toArray()
  const reads = new Load(stage.testbed).callers(1, () => poll().then(() => stage.testbed.sleep(300)))
  await stage.testbed.sleep(200)
  void concurrently(40, () => reads.make(() => db.range({ prefix: 'none/', timeout: limitMs }).toArray()))
  return reads
}
