// Each call also ends at its timeout if the cluster works, but the link of its client is slow or overloaded.
import { t } from 'tap'
import type { Client } from '../../../lib/client/kv-client.ts'
import { Load } from '../../tools/scoreboard/testbed/load.ts'
import { thinBytesPerMs, useThinLink } from '../../tools/scoreboard/testbed/thin-link.ts'
import { type Breaches, checkPromise, type Subject } from './check.ts'
import { store } from './families.ts'
import { beginLimited, callLimited, limitMs, overrun, rowsWithLimit } from './time-limit.ts'

checkPromise(t, 'timeout on a busy link', rowsWithLimit, subject => ({
  'with slow answers': !subject.row.isStepwise && (() => callWithSlowAnswers(subject)),
  'beside a rush of ranges': subject.row.family.service === store && (() => callInRush(subject))
}))

/** One round trip fits into the timeout, and two do not. So a step must not get a new timeout. */
async function callWithSlowAnswers(subject: Subject): Promise<Breaches> {
  const trial = await beginLimited(subject)
  useThinLink(subject.stage.testbed, trial.db, 'node', 0.4 * limitMs, 100 * thinBytesPerMs)
  const outcome = await callLimited(subject, trial, 8 * limitMs)
  await trial.db.close()
  return [overrun(subject, outcome, limitMs)]
}

/** Ranges arrive at three times the rate that the link can carry. A call may wait for a few of their pages. */
async function callInRush(subject: Subject): Promise<Breaches> {
  const { testbed, service, observer } = subject.stage
  await service.writeOther(observer, 'page', 'x'.repeat(20_000))
  const trial = await beginLimited(subject)
  const db = trial.db as Client
  useThinLink(testbed, db, 'node', 50, 3 * thinBytesPerMs)
  const ranges = new Load(testbed)
  const rush = new Load(testbed).callers(1, () => {
    void ranges.make(() => db.range({ prefix: 'other/page', timeout: limitMs }).toArray())
    return testbed.sleep(18)
  })
  await testbed.sleep(3_000)
  const outcome = await callLimited(subject, trial, 5 * limitMs)
  await rush.stop()
  return [overrun(subject, outcome, 3 * limitMs)]
}
