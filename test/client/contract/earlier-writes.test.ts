// A call that may write has the same outcome and effect whether or not its caller has awaited the write before it.
import { t } from 'tap'
import { checkPromise, endOf, type Subject } from './check.ts'
import { rows } from './table.ts'

const orderedRows = rows.filter(({ isOrdered }) => isOrdered)

checkPromise(t, 'earlier writes', orderedRows, async subject => {
  const { db, earlierWrites } = await subject.stage.begin(subject.row)
  await db.close()
  const compare = (write: string, isEmbedded: boolean) => async () => {
    const right = await callAfter(subject, write, { isAwaited: true })
    const found = await callAfter(subject, write, { isEmbedded })
    return [found !== right && `${found}, but if the write is awaited, it ${right}`]
  }
  return Object.fromEntries(
    Object.keys(earlierWrites).flatMap(write => [
      [`after ${write}`, compare(write, false)],
      [`after ${write}, in an embedded node`, compare(write, true)]
    ])
  )
})

async function callAfter(
  { stage, row }: Subject,
  write: string,
  { isAwaited = false, isEmbedded = false }
): Promise<string> {
  const trial = await stage.begin(row, { isEmbedded })
  // With slow disks, a read overtakes a write that is on its way.
  stage.testbed.change({ syncMs: 20 })
  const written = stage.outcomeOf(trial.earlierWrites[write]!)
  if (isAwaited) await written
  const [outcome] = await Promise.all([trial.call(), written])
  stage.testbed.change({ syncMs: 1 })
  const state = await trial.state()
  await trial.db.close()
  return `${endOf(outcome)} and leaves ${state}`
}
