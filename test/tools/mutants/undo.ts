// Bugs in `undo --writes`: transactions that are taken back in part, twice, or over a later write.
import type { Mutant } from './mutant.ts'

/** `file` is relative to `lib/undo/writes/`. */
function inUndo(name: string, file: string, find: string, replace: string): Mutant {
  const patches = [{ file: `lib/undo/writes/${file}`, find, replace }]
  return { name, invariant: 'IF4', also: [], patches, by: { scenario: 'undo-keeps-records-and-index' } }
}

export const undo: readonly Mutant[] = [
  inUndo(
    'undo-checks-one-key-for-conflicts',
    'undo-batch.ts',
    'changed = writes.find(',
    'changed = writes.slice(0, 1).find('
  ),
  inUndo('undo-conflicts-with-its-own-batch', 'undo-batch.ts', 'undone.write.replaced', 'timeline.newest'),
  inUndo('undo-sets-back-a-counter-in-use', 'counter-rule.ts', 'putAt > revision', 'putAt < 0'),
  inUndo('undo-commits-without-comparisons', 'undo-writes.ts', '.if(...unchanged)', '.if()'),
  inUndo(
    'undo-leaves-keys-outside-the-prefix',
    'selected-transactions.ts',
    '!reserved.has(key)',
    '!reserved.has(key) && key.startsWith(this.selection.from)'
  ),
  inUndo('undo-repeated-selects-later-writes', 'selected-transactions.ts', 'if (!isOpenEnded ||', 'if (isOpenEnded ||'),
  inUndo('undo-of-an-undo-omits-absent-keys', 'selected-transactions.ts', ', ...absent]', ']'),
  inUndo('undo-of-an-undo-leaves-writes-undone', 'key-timeline.ts', 'entered!.isInEffect = true', '')
]
