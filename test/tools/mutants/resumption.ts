// Bugs in work that must resume, which show only if the work is interrupted at a certain step.
import { type Mutant, without } from './mutant.ts'

const erasure = { scenario: 'resumption/erasure-resumes' }
const overtaken = { scenario: 'resumption/overtaken-snapshot-is-dropped' }

export const resumption: readonly Mutant[] = [
  {
    name: 'clears-the-mark-of-a-failed-erasure',
    invariant: 'IL17',
    also: [],
    patches: [
      {
        file: 'lib/server/maintenance/erase-node.ts',
        find: 'await this.#eraseFiles(machine.erasure, revision)',
        replace: `await this.#eraseFiles(machine.erasure, revision).catch(async error => {
      await toPromise(done => runtime.directory.remove(erasureDueMark, done))
      throw error
    })`
      }
    ],
    by: erasure
  },
  {
    name: 'ignores-a-failed-erasure-of-the-tables',
    invariant: 'IL17',
    also: [],
    patches: [without('lib/server/maintenance/erase-node.ts', '      throw error\n')],
    by: erasure
  },
  {
    name: 'installs-an-overtaken-snapshot',
    invariant: 'IL17',
    also: [],
    patches: [without('lib/node/replication/state-sources.ts', ' || !this.#needsSnapshot(end.index)')],
    by: overtaken
  },
  {
    name: 'keeps-an-overtaken-snapshot-on-disk',
    invariant: 'IL17',
    also: [],
    patches: [
      {
        file: 'lib/node/replication/snapshot-receiver.ts',
        find: 'else this.isAbandoned = true',
        replace: 'else [this.isAbandoned, this.#target] = [true, null]'
      }
    ],
    by: overtaken
  },
  {
    name: 'never-receives-an-interrupted-snapshot-again',
    invariant: 'IL17',
    also: [],
    patches: [without('lib/node/replication/snapshot-receiver.ts', ' && !current.over')],
    by: { scenario: 'resumption/snapshot-installation-resumes' }
  },
  {
    name: 'skips-the-records-of-an-interrupted-rewrite',
    invariant: 'IL17',
    also: [],
    patches: [
      {
        file: 'lib/collection/rewrite.ts',
        find: 'if (!isConflict(error)) throw error',
        replace: 'if (!isConflict(error)) return false'
      }
    ],
    by: { scenario: 'resumption/rewrite-resumes' }
  },
  {
    name: 'loads-an-interrupted-index-as-ready',
    invariant: 'IL17',
    also: ['IA3'],
    patches: [
      {
        file: 'lib/state/kv/indexes/declared-index.ts',
        find: 'position: position && keyText(position),',
        replace: 'position: null,'
      }
    ],
    by: { scenario: 'resumption/index-build-resumes' }
  },
  {
    name: 'skips-rows-after-an-interrupted-build-of-a-machine',
    invariant: 'IL17',
    also: [],
    patches: [
      {
        file: 'lib/machine/run/indexes/stored-indexes.ts',
        find: 'return { definition, number, state, from, done,',
        replace: "return { definition, number, state, from: from && '\\x04', done,"
      }
    ],
    by: { scenario: 'resumption/machine-index-build-resumes' }
  }
]
