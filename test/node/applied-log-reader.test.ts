// What the state machine gets when it reads its entries from the log.
import { t } from 'tap'
import { AppliedLogReader } from '../../lib/node/apply/applied-log-reader.ts'
import type { Block } from '../../lib/raft/types.ts'
import { FakeLog, noopBlocks } from '../helpers/node/fake-node-parts.ts'
import { VirtualTime } from '../helpers/time/virtual-time.ts'

// It got no blocks and no error, and a watch that read older changes asked again without end.
t.test('an applied entry that a corrupt log has lost is an error', async t => {
  const time = new VirtualTime()
  const log = new FakeLog()
  log.blocks.push(...noopBlocks(log.tail, 1, [2], 100))
  const results: [string | null, readonly Block[] | null][] = []
  const reader = new AppliedLogReader(log, time.env('n1'))
  for (const from of [2, 3]) reader.read(from, 1_000, (error, blocks) => results.push([error?.message ?? null, blocks]))
  t.same(results, [], 'never inside the call')
  time.run(10)
  t.same(results, [
    [null, log.blocks],
    ['the log cannot be read here: it ends at 2', null]
  ])
})
