// A cluster has no basis before its first command, and must still save the overlaps of its initial state.
import { t } from 'tap'
import { MemoryReplica, theSwitch } from '../../helpers/machine/memory-replica.ts'

class Board {
  readonly cells = new Uint8Array(4)
  readonly row = this.cells.subarray(2)
  apply(): void {
    this.row[0] = 1
  }
  query(): number[] {
    return [...this.cells]
  }
}

void t.test('a restart before the first command keeps a view', async t => {
  const log: unknown[] = [theSwitch]
  const replica = new MemoryReplica(() => new Board(), log)
  await replica.catchUp()
  await replica.save()
  await replica.restart()
  log.push('mark')
  await replica.catchUp()
  t.strictSame(await replica.query(), [0, 0, 1, 0])
})
