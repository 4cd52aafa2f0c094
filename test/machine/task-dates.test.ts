// The exact waits that follow lost attempts and corrected clocks.
import { t } from 'tap'
import {
  type AttemptRecord,
  afterLoss,
  cleanRecord,
  isRecordClean,
  nameRestMs,
  planAttempt,
  soloWaitMs
} from '../../lib/machine/run/tasks/attempt-policy.ts'
import { correctedRunAt } from '../../lib/machine/run/tasks/clock-correction.ts'
import { failedTask, newTask } from '../../lib/machine/run/tasks/stored-tasks.ts'

const date = 1e9
/** This seed shortens no wait. */
const task = newTask({ group: 'email\0', key: 'a', seed: '00', due: date + 100, hasFixedDate: false }, date)
const suspect = (key: string, losses: number, begunAt = date, record = cleanRecord) => ({
  task: { ...task, key, losses },
  record: { ...record, solo: { key, seed: task.seed, date: begunAt } }
})
const struck = (record: AttemptRecord, losses = 0): AttemptRecord =>
  afterLoss([suspect('a', losses, date, record)], date)[0]!.record

t.test('the wait after a failure doubles up to an hour, and the seed takes up to a quarter off', async t => {
  t.strictSame(
    [0, 1, 2, 30].map(failures => failedTask({ ...task, failures }, 'no', date).runAt - date),
    [1_000, 2_000, 4_000, 3_600_000]
  )
  t.equal(failedTask({ ...task, seed: 'ffff' }, 'no', date).runAt, date + 750)
})

t.test('among several suspects, the one with most losses or else the latest gets the strike', async t => {
  const summaryOf = (...suspects: ReturnType<typeof suspect>[]): string[] =>
    afterLoss(suspects, date).map(({ task: { key, waitMs, failures, losses }, record }) =>
      [key, waitMs, failures, losses, record.firstLosses.count, record.repeatedLosses.count].join(' ')
    )
  t.strictSame(summaryOf(suspect('a', 0, 1), suspect('b', 0, 3), suspect('c', 0, 2)), [
    'b 10000 0 1 1 0',
    'c 20000 0 1 0 0',
    'a 30000 0 1 0 0'
  ])
  t.strictSame(summaryOf(suspect('a', 1, 2), suspect('b', 2, 1)), ['b 160000 1 3 0 1', 'a 80000 0 2 0 0'])
})

t.test('the rest of a name grows with its strikes, and less while some of its tasks end', async t => {
  for (const [hasProgress, rests] of [
    [false, [5, 20, 80, 320, 600, 600]],
    [true, [5, 20, 80, 80, 80, 80]]
  ] as const) {
    let record = cleanRecord
    for (const seconds of rests) {
      record = struck(hasProgress ? { ...record, hasProgress } : record)
      t.equal(nameRestMs(record, date), seconds * 1_000)
    }
  }
  const both = struck(struck(cleanRecord), 1)
  t.strictSame(
    [604_999, 605_000].map(ms => isRecordClean(both, date + ms)),
    [false, true]
  )
})

t.test(
  'a first loss makes all tasks of a name suspects for a while, and a repeated one delays only losers',
  async t => {
    const [first, repeated] = [struck(cleanRecord), struck(cleanRecord, 1)]
    const [loser, noted] = [
      { ...task, losses: 2 },
      { ...task, isNoted: true }
    ]
    t.strictSame(
      [19_999, 20_000].map(ms => planAttempt(task, false, first, date + ms).kind),
      ['solo', 'together']
    )
    t.strictSame(
      [false, true].map(isOwn => planAttempt(noted, isOwn, repeated, date).kind),
      ['solo', 'together']
    )
    t.has(planAttempt(loser, false, repeated, date + 4_999), { kind: 'later', task: { runAt: date + 5_002 } })
    t.equal(planAttempt(loser, false, repeated, date + 5_000).kind, 'solo')
    t.strictSame(
      [400, 2_000].map(ms => soloWaitMs([cleanRecord, suspect('a', 0).record], date + ms)),
      [600, 0]
    )
  }
)

t.test('after a step back, a wait begins again only if it ends before the date at which it was stored', async t => {
  const runsAt = (changes: object, ms: number): number => correctedRunAt({ ...task, ...changes }, date + ms) - date
  t.strictSame(
    [0, -100, -101].map(ms => runsAt({}, ms)),
    [100, 100, -1]
  )
  t.strictSame(
    [-900, -500, -1, 0].map(ms => runsAt({ runAt: date - 600 }, ms)),
    [-800, -600, -600, 100]
  )
  t.strictSame(
    [100, -900].map(ms => runsAt({ hasFixedDate: true, due: date + ms }, -500)),
    [100, -500]
  )
})
