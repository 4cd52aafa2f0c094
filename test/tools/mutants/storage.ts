// Bugs in the storage engine: what is durable, and in which order.
import { inRounds, type Mutant } from './mutant.ts'

const found = { invariant: 'ID1', also: [], by: { scenario: 'storage/state-survives-crashes' } } as const
const unsynced = { ...found, by: { scenario: 'storage/reported-changes-survive-power-failure' } } as const

export const storage: readonly Mutant[] = [
  {
    ...unsynced,
    name: 'leaves-a-large-batch-unsynced',
    patches: [{ file: 'lib/storage/log/leveldb.ts', find: 'batch.write(options)', replace: 'batch.write(unsynced)' }]
  },
  {
    ...unsynced,
    name: 'leaves-a-vote-unsynced-after-a-restart',
    invariant: 'IP1',
    patches: [
      { file: 'lib/storage/log/metadata/file-slots.ts', find: 'O_RDWR | this.#syncedWrites', replace: 'O_RDWR' }
    ]
  },
  {
    ...unsynced,
    name: 'leaves-a-vote-unsynced-in-a-new-file',
    invariant: 'IP1',
    patches: [
      { file: 'lib/storage/log/metadata/file-slots.ts', find: 'O_EXCL | this.#syncedWrites', replace: 'O_EXCL' }
    ]
  },
  {
    ...unsynced,
    name: 'leaves-a-new-directory-unsynced',
    patches: [
      {
        file: 'lib/storage/log/directory.ts',
        find: "'EEXIST') return done(error)\n      syncDirectory(this.#path, done, this.#fileSystem)",
        replace: "'EEXIST') return done(error)\n      done(null)"
      }
    ]
  },
  {
    ...unsynced,
    name: 'leaves-a-saved-machine-unsynced',
    patches: [
      { file: 'lib/storage/files/atomic-state-file.ts', find: 'fileSystem.fsync(fd, end)', replace: 'end(null)' }
    ]
  },
  {
    ...unsynced,
    name: 'leaves-the-name-of-a-saved-machine-unsynced',
    patches: [
      {
        file: 'lib/storage/files/atomic-state-file.ts',
        find: 'syncDirectory(dirname(this.#path), ended, this.#fileSystem)',
        replace: 'ended(null)'
      }
    ]
  },
  {
    ...found,
    name: 'saves-a-manifest-before-its-tables-are-durable',
    patches: [
      {
        file: 'lib/storage/lsm/jobs.ts',
        find: `  // The names of new tables must be durable before a manifest that lists them.
  directory.sync()`,
        replace: ''
      }
    ]
  },
  {
    ...found,
    name: 'removes-tables-before-the-new-manifest-is-durable',
    patches: [
      {
        file: 'lib/storage/lsm/jobs.ts',
        find: `  directory.rename(newManifestName, manifestName)
  yield
  directory.sync()`,
        replace: '  directory.rename(newManifestName, manifestName)'
      }
    ]
  },
  {
    ...found,
    name: 'opens-a-manifest-without-syncing-it',
    patches: [
      {
        file: 'lib/storage/lsm/version.ts',
        find: 'if (names.includes(manifestName)) directory.sync()',
        replace: 'if (names.includes(manifestName)) this.#unused = []'
      }
    ]
  },
  {
    ...found,
    name: 'removes-tables-after-a-failed-manifest-write',
    patches: [
      {
        file: 'lib/storage/lsm/version.ts',
        find: 'this.#doubtful.push(...version.release())',
        replace: 'this.#unused.push(...version.release())'
      }
    ]
  },
  {
    ...found,
    name: 'drops-deletions-above-older-rows',
    patches: [{ file: 'lib/storage/lsm/tree.ts', find: "deletions: plan.kind === 'runs'", replace: 'deletions: false' }]
  },
  {
    name: 'treats-unreadable-rows-as-missing',
    invariant: 'IK1',
    also: ['IA1', 'IA3', 'IA6', 'IO1', 'IW3', 'IW5', 'IF2', 'IX1: a key attached to a lease exists'],
    patches: [
      {
        file: 'lib/storage/rows/row-store.ts',
        find: '      this.#unreadable = key\n      throw error',
        replace: "      if ((error as StrettoError).code === 'UNAVAILABLE') return undefined\n      throw error"
      }
    ],
    // Restarted nodes read what they flushed before.
    by: {
      faults: [],
      schedule: inRounds(4_000, 4, [
        { at: 0, kind: 'compaction', node: 0, ms: 3_900, amount: 1 },
        ...[0, 1, 2].flatMap(node => [
          { at: 1_000 + 500 * node, kind: 'crash' as const, node, ms: 50, amount: 0 },
          { at: 1_200 + 500 * node, kind: 'read-error' as const, node, ms: 400, amount: 0.5 }
        ])
      ])
    }
  }
]
