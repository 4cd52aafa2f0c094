// History that was given up does not return after a power failure.
import { t } from 'tap'
import { dropHistory } from '../../../lib/offline/drop-history.ts'
import { HistoryCompaction } from '../../../lib/state/kv/history/compaction.ts'
import type { RecordReader } from '../../../lib/state/kv/history/record-reader.ts'
import { KvMachine } from '../../../lib/state/kv/kv-machine.ts'
import type { StateTable } from '../../../lib/state/kv/table/state-table.ts'
import type { DurableState } from '../../../lib/storage/rows/durable-state.ts'
import { historyRange, readStateHeader, stateHeaderKey } from '../../../lib/storage/rows/row-format.ts'
import type { RowStore } from '../../../lib/storage/rows/row-store.ts'
import { SimDiskHarness } from '../../helpers/log/sim-disk-harness.ts'
import { rowsOf } from '../../helpers/machine/state-rows.ts'
import { hurried } from '../../helpers/time/auto-advancing-time.ts'
import { bytes, put, Records } from './harness.ts'

/** The revision after two writes. */
const revision = 3

function diskWithHistory(): SimDiskHarness {
  const harness = new SimDiskHarness(1)
  const env = harness.time.env('n1')
  const machine = new KvMachine(harness.disk.mount(env).state('state-1'), env, {
    tableBytesMax: 1_000_000,
    cleanCacheBytesMax: 1_500
  })
  harness.call(done => machine.open(done))
  const log = new Records()
  for (const value of ['old', 'new']) {
    harness.call(done => machine.apply([log.commands([put('key', value)])], done))
    harness.call<void>(done => machine.flush(log.last, bytes('sidecar'), done))
  }
  return harness
}

function afterPowerFailure(harness: SimDiskHarness): RowStore {
  harness.loseAll()
  const store = harness.disk.mount(harness.time.env('n1')).state('state-1')
  harness.call<void>(done => store.open(done))
  return store
}

t.test('a running node has the new compaction revision on disk when it reports the drop', async t => {
  const harness = diskWithHistory()
  const table: Partial<StateTable> = { flushedRevision: revision, refuseBelow: () => {} }
  const compaction = new HistoryCompaction({
    store: afterPowerFailure(harness),
    env: harness.time.env('n1'),
    table: table as StateTable,
    records: {} as RecordReader,
    state: { ended: () => null } as DurableState,
    failed: error => t.error(error)
  })
  harness.call<void>(done => compaction.dropHistory(done))
  t.equal(readStateHeader(afterPowerFailure(harness).get(stateHeaderKey)!).compacted, revision)
})

t.test('a restore durably deletes the rows of the history', async t => {
  const harness = diskWithHistory()
  const historyRows = (): number => [...rowsOf(afterPowerFailure(harness), historyRange)].length
  t.ok(historyRows() > 0)
  harness.loseAll()
  const env = hurried(harness.time, 'n1')
  const disk = harness.disk.mount(env)
  await dropHistory({ env, rows: () => disk.state('state-1'), file: () => disk.stateFile('state-1') }, revision)
  t.equal(historyRows(), 0)
})
