// What `stretto status` says of a node.
import { t } from 'tap'
import { stateText } from '../../bin/commands/status.ts'
import type { NodeStatus } from '../../lib/node/status.ts'

function textOf(status: Partial<NodeStatus>): string {
  return stateText({ ready: true, reasons: [], space: 'ample', freeBytes: 209_715_200, ...status } as NodeStatus)
}

t.test('a disk that fills up is named, whether the node is ready or not', async t => {
  t.equal(textOf({}), 'ready')
  t.equal(textOf({ space: 'low' }), 'ready; disk space low: 200 MiB free')
  t.match(textOf({ space: 'scarce' }), /^ready; disk space low: 200 MiB free, writes that need space are refused$/)
  t.match(textOf({ space: 'none', ready: false, reasons: ['no leader is known'] }), /^no leader is known; disk full: /)
})
