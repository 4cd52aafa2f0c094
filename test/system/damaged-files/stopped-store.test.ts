// Each file of a store that was stopped, damaged in each way, with and without a start before the tools.
import { t } from 'tap'
import { sweep } from '../../helpers/damage/sweep.ts'

for (const log of ['whole', 'compacted'] as const)
  t.test(`with a ${log} log`, t => sweep(t, { machine: 'store', log, end: 'stopped' }))
