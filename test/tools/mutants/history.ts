// Bugs in reads of earlier revisions and their compaction.
import { inRounds, type Mutant, type SeededRuns, without } from './mutant.ts'

/** Log compaction runs all the time, so states are flushed often. */
const compactions: SeededRuns = { faults: ['compaction', 'crash', 'delay'] }

export const history: readonly Mutant[] = [
  {
    name: 'reads-a-range-one-revision-too-late',
    invariant: 'IK1',
    also: [],
    patches: [
      {
        file: 'lib/state/kv/history/recent-cursor.ts',
        find: 'if (current.modRevision <= this.#revision) return',
        replace: 'if (current.modRevision <= this.#revision + 1) return'
      }
    ],
    by: compactions
  },
  {
    name: 'reads-a-version-replaced-at-the-requested-revision',
    invariant: 'IK1',
    also: [],
    patches: [
      {
        file: 'lib/state/kv/history/history-cursor.ts',
        find: 'const later = revisionOfHistory(rowKey) > this.#revision',
        replace: 'const later = revisionOfHistory(rowKey) >= this.#revision'
      },
      {
        file: 'lib/state/kv/history/recent-cursor.ts',
        find: 'const from = historyKey(key, this.#revision + 1)',
        replace: 'const from = historyKey(key, this.#revision)'
      }
    ],
    by: compactions
  },
  {
    name: 'searches-the-older-memtable-first',
    invariant: 'IK1',
    also: [],
    patches: [
      {
        file: 'lib/state/kv/history/version-lookup.ts',
        find: 'const { versions } = memtables[number]!',
        replace: 'const { versions } = memtables[memtables.length - 1 - number]!'
      }
    ],
    by: {
      faults: [],
      // One flush follows another, and each takes long.
      schedule: inRounds(5_000, 4, [
        { at: 0, kind: 'compaction', node: 0, ms: 5_000, amount: 6 },
        ...[0, 1, 2].map(node => ({ at: 0, kind: 'slow-disk', node, ms: 4_000, amount: 60 }) as const)
      ]),
      durationMs: 25_000
    }
  },
  {
    name: 'refuses-reads-at-the-compaction-revision',
    invariant: 'IK1',
    also: [],
    patches: [
      {
        file: 'lib/state/kv/table/state-table.ts',
        find: 'if (atRevision !== 0 && atRevision < this.compacted) {',
        replace: 'if (atRevision !== 0 && atRevision <= this.compacted) {'
      }
    ],
    by: compactions
  },
  {
    name: 'answers-reads-of-compacted-revisions',
    invariant: 'IK1',
    also: [],
    patches: [
      {
        file: 'lib/state/kv/commands/staging.ts',
        find: 'table.refuseBelow(revision)',
        replace: 'void table.compacted'
      }
    ],
    by: { faults: ['delay'] }
  },
  {
    name: 'compacts-history-one-revision-too-far',
    invariant: 'IK1',
    also: [],
    patches: [
      {
        file: 'lib/state/kv/history/compaction.ts',
        find: 'revisionOfHistory(key) <= flushed',
        replace: 'revisionOfHistory(key) <= flushed + 1'
      }
    ],
    by: compactions
  },
  {
    name: 'preserves-values-one-revision-too-late',
    invariant: 'IK1',
    also: ['IL1'],
    patches: [
      {
        file: 'lib/state/kv/history/compaction.ts',
        find: 'shortenHistory }, this.#revision, base, prepared)',
        replace: 'shortenHistory }, this.#revision + 1, base, prepared)'
      }
    ],
    by: compactions
  },
  {
    name: 'overwrites-values-that-history-needs',
    invariant: 'IK1',
    also: [],
    patches: [without('lib/state/kv/table/flush.ts', 'if (entry?.modRevision === fields[0]) fields[4] = entry!.value')],
    by: {
      faults: [],
      // Logs are compacted all the time, and the power fails soon after a flush.
      schedule: inRounds(2_000, 9, [
        ...[0, 1, 2].map(node => ({ at: 0, kind: 'compaction', node, ms: 2_000, amount: 1 }) as const),
        ...[0, 1].map(node => ({ at: 900 + 700 * node, kind: 'lost-writes', node, ms: 100, amount: 1 }) as const)
      ])
    }
  },
  {
    name: 'omits-multi-key-changes-from-history',
    invariant: 'IK1',
    also: ['IW3', 'IW4', 'IW5'],
    patches: [
      {
        file: 'lib/state/kv/table/flush.ts',
        find: 'yield* addEffectsRow(',
        replace: 'if (!ofRecord.each.some(effect => Array.isArray(effect))) yield* addEffectsRow('
      }
    ],
    by: compactions
  },
  {
    name: 'counts-refused-writes-as-changes',
    invariant: 'IW3',
    also: ['IW4', 'IW5', 'IK1', 'IX1: the history is missing a version written at revision'],
    patches: [
      {
        file: 'lib/state/kv/history/change-scan.ts',
        find: 'if (effect === 0) continue\n      const revision',
        replace: 'const revision'
      }
    ],
    by: { faults: ['partition', 'isolate-leader', 'crash', 'reset', 'delay'] }
  }
]
