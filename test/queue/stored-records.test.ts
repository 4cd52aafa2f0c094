// The jobs, terms and group settings of a queue come back as they were stored, whichever optional fields they have.
import { t } from 'tap'
import {
  decodeJob,
  decodeTerms,
  encodeJob,
  encodeTerms,
  type GroupLimits,
  type GroupSettings,
  type JobRecord,
  type Terms
} from '../../lib/queue/format/job-record.ts'
import { combinations, type FieldValues, pairwiseCombinations, testRoundTrips } from '../helpers/round-trips.ts'

const limits: FieldValues<GroupLimits> = {
  concurrency: [undefined, 1],
  rateMax: [undefined, 2],
  ratePerMs: [undefined, 3]
}

const jobs = pairwiseCombinations<JobRecord>({
  ...limits,
  data: [Buffer.of(), Buffer.from('two\nlines')],
  position: ['position'],
  time: [0, 4],
  failures: [0, 5],
  error: [null, '', 'an\nerror'],
  rememberMs: [0, 6],
  stack: [undefined, 'stack'],
  losses: [undefined, 7],
  lostBy: [undefined, 'lost'],
  refusedBy: [undefined, 'refused'],
  priority: [undefined, 0, 8],
  group: [undefined, 'group'],
  isHolder: [undefined, true],
  resultMs: [undefined, 0, 9],
  nonce: [undefined, 'nonce'],
  follows: [undefined, 'follows'],
  followsCompletion: [undefined, true],
  everyMs: [undefined, 0, 10],
  cron: [undefined, '* * * * *'],
  timeZone: [undefined, 'UTC'],
  plannedAt: [undefined, 11],
  regularAt: [undefined, 12],
  workerPlannedAt: [undefined, 13],
  isLast: [undefined, false, true]
})
testRoundTrips(t, 'a job', jobs, each => decodeJob(encodeJob(each)))

const terms = combinations<Terms>({
  ...limits,
  losses: [undefined, 4],
  holds: [undefined, 'holds'],
  priority: [undefined, 0, 5],
  group: [undefined, 'group'],
  wasDelayed: [undefined, true],
  isRun: [undefined, true],
  isDeadRun: [undefined, true]
})
testRoundTrips(t, 'the terms of a job', terms, each => decodeTerms(encodeTerms(each)))

const settings = combinations<GroupSettings>({ ...limits, isPaused: [undefined, false, true] })
testRoundTrips(t, 'the settings of a group', settings, each => decodeTerms(encodeTerms(each)))
