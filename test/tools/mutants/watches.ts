// Bugs in watches: order, duplicates, gaps, wrong progress, and incomplete revisions.
import type { Mutant, Patch } from './mutant.ts'

const connectionFaults = ['partition', 'isolate-leader', 'crash', 'reset', 'delay'] as const

/** The client no longer skips revisions that it has already received. */
const withoutDuplicateCheck: Patch = {
  file: 'lib/client/watch/subscription.ts',
  find: 'if (this.initial || revision <= (this.revision ?? 0)) {',
  replace: 'if (this.initial) {'
}

export const watches: readonly Mutant[] = [
  {
    name: 'repeats-revisions-from-a-lagging-node',
    invariant: 'IW1',
    also: ['IW2'],
    patches: [
      withoutDuplicateCheck,
      {
        file: 'lib/state/kv/watch/connection-watches.ts',
        find: 'watch.position = request.after ?? 0',
        replace: 'watch.position = Math.min(request.after ?? 0, this.#hub.dispatched)'
      }
    ],
    by: { faults: connectionFaults }
  },
  {
    name: 'resumes-a-watch-one-revision-too-early',
    invariant: 'IW2',
    also: ['IW1'],
    patches: [
      withoutDuplicateCheck,
      {
        file: 'lib/client/watch/subscription.ts',
        find: `initial,
      after: this.revision,`,
        replace: 'initial, after: this.revision === null ? null : this.revision - 1,'
      }
    ],
    by: { faults: connectionFaults }
  },
  {
    name: 'resumes-a-watch-one-revision-too-late',
    invariant: 'IW3',
    also: ['IW4'],
    patches: [
      {
        file: 'lib/client/watch/subscription.ts',
        find: `initial,
      after: this.revision,`,
        replace: 'initial, after: this.revision === null ? null : this.revision + 1,'
      }
    ],
    by: { faults: connectionFaults }
  },
  {
    name: 'resumes-a-watch-at-the-current-revision',
    invariant: 'IW3',
    also: ['IW4'],
    patches: [
      {
        file: 'lib/client/watch/subscription.ts',
        find: `initial,
      after: this.revision,`,
        replace: 'initial, after: null,'
      }
    ],
    by: { faults: connectionFaults }
  },
  {
    name: 'reports-watch-progress-before-earlier-changes',
    invariant: 'IW4',
    also: ['IW3'],
    patches: [
      {
        file: 'lib/state/kv/watch/connection-watches.ts',
        find: '} else if (request.after !== null) {',
        replace: `} else if (request.after !== null) {
      if (request.after < parts.table.revision) this.sink.progress(parts.table.revision, [number])`
      }
    ],
    by: { faults: connectionFaults }
  },
  {
    name: 'reports-a-wrong-previous-entry',
    invariant: 'IW5',
    also: [],
    patches: [
      {
        file: 'lib/state/kv/watch/hub.ts',
        find: 'modRevision, version: version.version, leaseId }',
        replace: 'modRevision, version: version.version + 1, leaseId }'
      }
    ],
    by: { faults: [] }
  }
]
