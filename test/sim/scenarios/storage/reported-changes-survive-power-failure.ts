// The power fails in the moment in which a change of the data directory is reported, and takes all unsynced data.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { chainOf, persist } from '../../../helpers/log/log-blocks.ts'
import { SimDiskHarness } from '../../../helpers/log/sim-disk-harness.ts'

export function scenario(): void {
  const harness = new SimDiskHarness(1)
  const { disk, time } = harness
  let { log } = harness.openLog()
  // The first round follows the creation of the files, and the second a restart.
  for (const term of [1, 2]) {
    const change = persist({ hardState: { term, vote: 'n2.00000000000000bb' }, blocks: chainOf(log.tail, term, 100) })
    harness.call<void>(done => log.write(change, done))
    const { index } = log.tail
    harness.loseAll()
    check(disk.view.metadata?.hardState.term === term, 'IP1', () => `the vote of term ${term} is lost`)
    check(disk.names.has('state-1'), 'ID1', () => 'the directory of the state is lost')
    log = harness.openLog().log
    check(log.tail.index === index, 'ID1', () => `the log ends at ${log.tail.index} instead of ${index}`)
  }

  const stateFile = () => disk.mount(time.env('n1')).stateFile('state-1')
  harness.call<void>(done => stateFile().save([Uint8Array.of(7)], done))
  harness.loseAll()
  const loaded = harness.outcome<Uint8Array | null>(done => stateFile().load(done))
  check(loaded.error === null && loaded.result?.[0] === 7, 'ID1', () => 'the saved machine is lost')
}
