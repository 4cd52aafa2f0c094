// Bugs in what a node restores after a crash: metadata slots, the log, and the detection of corruption.
import { type Mutant, without } from './mutant.ts'

export const recovery: readonly Mutant[] = [
  {
    name: 'treats-a-log-without-its-end-as-intact',
    invariant: 'IP3',
    also: ['IS5', 'ID1', 'IS4'],
    patches: [
      {
        file: 'lib/storage/log/integrity.ts',
        find: 'if (acknowledged.index > tail.index) {',
        replace: 'if (acknowledged.index < 0) {'
      },
      {
        file: 'lib/storage/log/integrity.ts',
        find: '} else if (acknowledged.index >= start.index) {',
        replace: '} else if (acknowledged.index >= start.index && acknowledged.index <= tail.index) {'
      }
    ],
    by: { faults: ['bit-rot', 'isolate-leader', 'partition'] }
  },
  {
    name: 'loads-the-older-metadata-slot',
    invariant: 'IP3',
    also: ['IP2', 'IS6'],
    patches: [
      {
        file: 'lib/storage/log/metadata/metadata-store.ts',
        find: 'second.sequence > first.sequence',
        replace: 'second.sequence < first.sequence'
      }
    ],
    by: { scenario: 'storage/newest-metadata-slot-is-read' }
  },
  {
    name: 'writes-only-one-metadata-slot',
    invariant: 'IP3',
    also: ['IP2', 'IS6', 'IX1: no record is of a later term than the node'],
    patches: [without('lib/storage/log/metadata/metadata-store.ts', 'this.#target = this.#target === 0 ? 1 : 0')],
    by: { scenario: 'elections/vote-survives-one-corrupt-slot' }
  },
  {
    name: 'ignores-failed-writes-of-metadata',
    invariant: 'IP1',
    also: ['IP3', 'IP2', 'IX2'],
    patches: [
      without(
        'lib/storage/log/metadata/metadata-store.ts',
        'if (error) return this.#fail(error, [...halfSaved, ...saves])'
      )
    ],
    by: { faults: ['io-error', 'full-disk', 'isolate-leader'] }
  },
  {
    name: 'writes-the-log-before-the-metadata-is-durable',
    invariant: 'IP1',
    also: ['IP3'],
    patches: [
      {
        file: 'lib/storage/log/batch-writer.ts',
        find: '      else this.#writeBatch(changes)\n    })',
        replace: '    })\n    this.#writeBatch(changes)'
      }
    ],
    by: { faults: ['isolate-leader', 'crash', 'slow-disk'] }
  },
  {
    name: 'writes-the-log-without-a-sync',
    invariant: 'ID1',
    also: ['IS8', 'IS4', 'IP3'],
    patches: [
      {
        file: 'lib/storage/log/batch-writer.ts',
        find: 'writeBatch(level, operations, synced,',
        replace: 'writeBatch(level, operations, { ...synced, sync: false },'
      }
    ],
    by: { scenario: 'storage/acknowledged-write-survives-power-failure' }
  },
  {
    name: 'keeps-truncated-blocks-on-disk',
    invariant: 'IP3',
    also: ['ID1', 'IS8', 'IS3', 'IS5', 'IL1'],
    patches: [
      {
        file: 'lib/storage/log/level-log.ts',
        find: `row++) {
      operations.push({ type: 'del', key: blockIndex.keyOf(row) })`,
        replace: 'row++) {'
      }
    ],
    by: { faults: ['isolate-leader', 'partition', 'crash', 'crash-all'] }
  },
  {
    name: 'sends-a-vote-stored-in-one-slot',
    invariant: 'IP3',
    also: [],
    patches: [
      {
        file: 'lib/storage/log/metadata/metadata-store.ts',
        find: '      this.#halfSaved = saves\n      for (const done of halfSaved) done(null)',
        replace: '      for (const done of [...halfSaved, ...saves]) done(null)'
      }
    ],
    by: { scenario: 'elections/vote-durable-in-both-slots' }
  }
]
