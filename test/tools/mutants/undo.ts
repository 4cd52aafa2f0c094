// Bugs in `undo --writes`: transactions that are taken back in part, twice, or over a later write.
import type { Mutant } from './mutant.ts'

/** `file` is relative to `lib/undo/writes/`. */
function inUndo(
  name: string,
  file: string,
  find: string,
  replace: string,
  scenario = 'undo/undo-keeps-records-and-index'
): Mutant {
  const patches = [{ file: `lib/undo/writes/${file}`, find, replace }]
  return { name, invariant: 'IF4', also: [], patches, by: { scenario } }
}

export const undo: readonly Mutant[] = [
  inUndo(
    'undo-forgets-puts-that-another-undo-restored',
    'transaction-collector.ts',
    'receipt.decidedAt) === true)',
    'receipt.decidedAt) === null)',
    'undo/undo-follows-other-undos'
  ),
  inUndo(
    'undo-counts-puts-that-another-undo-removed',
    'counter-rule.ts',
    'write.isInEffect && ',
    '',
    'undo/undo-follows-other-undos'
  ),
  inUndo('undo-overlooks-a-conflict', 'undo-rule.ts', 'batch.newestOf(timeline) !== write)', 'false)'),
  inUndo('undo-conflicts-with-its-own-batch', 'undo-batch.ts', 'undone.write.replaced', 'timeline.newest'),
  inUndo('undo-sets-back-a-counter-in-use', 'counter-rule.ts', '.revision >= revision', '.revision < 0'),
  inUndo('undo-commits-without-comparisons', 'batch-committer.ts', '.if(...comparisons)', '.if()'),
  inUndo(
    'undo-leaves-keys-outside-the-prefix',
    'transaction-collector.ts',
    'isSelected && (!isSetting',
    'isSelected && change.key.startsWith(this.selection.from) && (!isSetting'
  ),
  inUndo('undo-repeated-selects-later-writes', 'transaction-collector.ts', 'if (!isOpenEnded ||', 'if (isOpenEnded ||'),
  inUndo('undo-of-an-undo-omits-absent-keys', 'transaction-collector.ts', ', ...absent]', ']'),
  inUndo('undo-of-an-undo-leaves-writes-undone', 'key-timeline.ts', 'entered.push(to!)', ''),
  inUndo(
    'undo-removes-a-claimed-job',
    'undo-rule.ts',
    'if (newest === write) {',
    'if (newest === write || newest?.revision === timeline.claimedAt) {'
  )
]
