// If entries are truncated while they are written, the completed write confirms only the remaining ones.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { blockAfter, SingleCore } from '../../../helpers/raft/single-core.ts'

/**
 * Entries 2 to 4 of term 1 are being written when the leader of term 2 replaces them with three others. The first write
 * completes, then that of the term, and the third, with the new entries, is pending.
 */
export function scenario(): void {
  const node = new SingleCore({ count: 5, log: [1] })
  node.append(2, 1, { term: 1, index: 1 }, [])
  node.autoFlush = false
  node.append(2, 1, { term: 1, index: 1 }, [blockAfter(1, 1, 3)])
  node.append(3, 2, { term: 1, index: 1 }, [])
  const sent = node.append(3, 2, { term: 1, index: 1 }, [blockAfter(1, 2, 3)])
  const [old, term, cut] = node.persists
  check(
    old !== undefined && term?.hardState?.term === 2 && cut?.truncateAfter === 1,
    'IX1',
    () => 'the number of writes is not three'
  )
  sent.push(...node.flush(old!.writeId), ...node.flush(term!.writeId))
  for (const { message } of sent) {
    if (message.kind !== 'append-reply') continue
    check(message.match <= 1, 'IS8', () => `it acknowledges ${message.match}, which is not on its disk`)
  }
  const [last] = node.flush(cut!.writeId).slice(-1)
  check(
    last?.message.kind === 'append-reply' && last.message.match === 4,
    'IL3',
    () => 'it does not acknowledge the new entries'
  )
}
