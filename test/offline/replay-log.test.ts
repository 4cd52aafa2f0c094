// A replay must be able to flush within a batch of the log, since the steps of a build are tiny there.
import { t } from 'tap'
import { toPromise } from '../../lib/base/process/to-promise.ts'
import { replayLog } from '../../lib/offline/replay-log.ts'
import { stateIn } from '../../lib/offline/state-directory.ts'
import { versionRecord } from '../../lib/state/system-records.ts'
import { MachineLog } from '../helpers/machine/machine-harness.ts'

t.test('a state that is full after any block is flushed after at most 32 of them', async t => {
  const log = new MachineLog()
  for (let time = 1; time <= 70; time++) log.cut(time, versionRecord(5))
  const machine = await replayLog(stateIn(t.testdir({})), async (take, _, store) => {
    const flush = store.flush.bind(store)
    const flushedUpTo: number[] = []
    Object.defineProperty(store, 'unflushedBytes', { value: Number.POSITIVE_INFINITY })
    store.flush = (upTo, ...rest) => {
      flushedUpTo.push(upTo.index)
      flush(upTo, ...rest)
    }
    await take(log.blocks)
    t.same(flushedUpTo, [32, 64, 70])
  })
  await toPromise(done => machine.close(done))
})
