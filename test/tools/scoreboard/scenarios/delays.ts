// How long other traffic delays each call in the table of `test/client/contract/`.
import { op } from '../../../../lib/client/client.ts'
import { Client } from '../../../../lib/client/kv-client.ts'
import { type Connection, definedMachine, type Service, store } from '../../../client/contract/families.ts'
import { Stage, type Trial } from '../../../client/contract/stage.ts'
import { rows } from '../../../client/contract/table.ts'
import { duration, type Figure, type Figures, type Scenario, type Scenarios } from '../scenario.ts'
import { concurrently, Load } from '../testbed/load.ts'
import { onTestbed } from '../testbed/testbed.ts'
import { thinBytesPerMs, useThinLink } from '../testbed/thin-link.ts'

type Measure = (stage: Stage, db: Connection, trials: ReadonlyMap<string, Trial>) => Promise<Figures>

export const delays: Scenarios = {
  'store-behind-upload': onTable(store, behindUpload),
  'store-beside-sessions': onTable(store, besideSessions),
  'machine-behind-upload': onTable(definedMachine, behindUpload),
  'machine-beside-sessions': onTable(definedMachine, besideSessions)
}

/** One client prepares all calls of the service. */
function onTable(service: Service, measure: Measure): Scenario {
  return onTestbed({}, async testbed => {
    const stage = await Stage.start(testbed, service)
    const db = stage.newClient()
    const trials = new Map<string, Trial>()
    for (const row of rows) if (row.family.service === service) trials.set(row.name, await stage.begin(row, { db }))
    return measure(stage, db, trials)
  })
}

async function timeOf(name: string, trial: Trial): Promise<number> {
  const { ms, text, error, hangs } = await trial.call()
  if (error || hangs) throw new Error(`${name} has failed: ${text}`, { cause: error })
  return ms
}

/**
 * The same client always has a backlog of 4 s of puts and transactions on a thin link. A figure counts how often a call
 * waits for that backlog: about once for each write in sequence. The backlog leaves in batches, so any request can also
 * wait for up to 0.3 of it, which `duration` counts as negligible.
 */
async function behindUpload({ testbed, service }: Stage, db: Connection, trials: ReadonlyMap<string, Trial>) {
  const [writers, value] = [250, 'x'.repeat(2_000)]
  const backlogMs = (writers * value.length) / thinBytesPerMs
  const write = (number: number): Promise<unknown> =>
    db instanceof Client && number % 2 === 1
      ? db
          .txn()
          .then(op.put(`other/${number}`, value))
          .commit()
      : service.writeOther(db, `${number}`, value)
  useThinLink(testbed, db, 'node', 20)
  // The window of the client adapts to the link first.
  for (let number = 0; number < 3; number++) await write(number)
  const upload = new Load(testbed).callers(writers, write)
  // The calls overlap to save CPU time, but begin apart so that they do not wait for each other.
  const figures = await Promise.all(
    Array.from(trials, async ([name, trial], at): Promise<[string, Figure]> => {
      await testbed.sleep(backlogMs + 50 * at)
      return [`${name}: backlogs`, duration((await timeOf(name, trial)) / backlogMs)]
    })
  )
  void upload.stop()
  return Object.fromEntries(figures)
}

/** The calls run one by one on the local network, while four other clients keep their sessions alive. */
async function besideSessions(stage: Stage, _db: Connection, trials: ReadonlyMap<string, Trial>) {
  const { testbed, service } = stage
  const renewals = await concurrently(4, async number => {
    const [db, key] = [stage.newClient(), `session${number}`]
    if (!(db instanceof Client)) return () => service.writeOther(db, key, '')
    await db.put(key, '', { ttl: '1h' })
    return () => db.touch(key)
  })
  const sessions = new Load(testbed).callers(renewals.length, number => renewals[number]!(), 50)
  const figures: Record<string, Figure> = {}
  for (const [name, trial] of trials) {
    await testbed.sleep(50 + testbed.random.below(100))
    figures[`${name}, ms`] = duration(await timeOf(name, trial))
  }
  await sessions.stop()
  return figures
}
