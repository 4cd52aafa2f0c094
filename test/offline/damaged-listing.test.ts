// Damage to the files in which LevelDB lists the log's tables costs no key, also if a start comes before the tools.
// The tests in test/system/damaged-files/ damage all other files too.
import { t } from 'tap'
import { listingFiles, sweep } from '../helpers/damage/sweep.ts'

t.test('a store that was killed', t => sweep(t, { machine: 'store', log: 'compacted', end: 'killed' }, listingFiles))

t.test('a defined machine that was stopped', t =>
  sweep(t, { machine: 'defined machine', log: 'whole', end: 'stopped' }, listingFiles)
)
