// Each file of a defined machine that was killed, damaged in each way, with and without a start before the tools.
import { t } from 'tap'
import { sweep } from '../../helpers/damage/sweep.ts'

for (const log of ['whole', 'compacted'] as const)
  t.test(`with a ${log} log`, t => sweep(t, { machine: 'defined machine', log, end: 'killed' }))
