// Bugs in transactions: comparisons, branches and their operations.
import type { Mutant, SeededRuns } from './mutant.ts'

const delays: SeededRuns = { faults: ['delay'] }

export const transactions: readonly Mutant[] = [
  {
    name: 'runs-the-first-branch-when-a-comparison-fails',
    invariant: 'IK1',
    also: ['IA3', 'IW5'],
    patches: [
      {
        file: 'lib/state/kv/commands/transaction.ts',
        find: 'for (const operation of succeeded ? onTrue : onFalse) {',
        replace: 'for (const operation of succeeded || onFalse.length > 0 ? onTrue : onFalse) {'
      }
    ],
    by: delays
  },
  {
    name: 'compares-with-values-written-by-the-same-transaction',
    invariant: 'IK1',
    also: ['IA3', 'IW5'],
    patches: [
      {
        file: 'lib/state/kv/commands/transaction.ts',
        find: "operations.push(operation.op === 'txn' ? yield* chooseOperations(operation, staging) : operation)",
        replace: 'operations.push(operation as TxnStep)'
      },
      {
        file: 'lib/state/kv/commands/command-table.ts',
        find: 'for (const operation of operations) {\n',
        replace: `for (const step of operations) {
    const operation = 'compares' in step ? yield* chooseOperations(step as never, staging) : step
`
      },
      {
        file: 'lib/state/kv/commands/transaction.ts',
        find: 'unlessDeleted(staging.before(keyText(compare.from)))',
        replace: 'staging.entry(keyText(compare.from))'
      }
    ],
    by: delays
  },
  {
    name: 'accepts-a-range-comparison-that-one-key-meets',
    invariant: 'IK1',
    also: ['IA3', 'IW5'],
    patches: [
      {
        file: 'lib/state/kv/commands/transaction.ts',
        find: 'all = entryHolds(compare, version)\n    return all',
        replace: 'all = entryHolds(compare, version)\n    return !all'
      }
    ],
    by: delays
  },
  {
    name: 'compares-absent-keys-as-version-one',
    invariant: 'IK1',
    also: ['IA3', 'IW5'],
    patches: [
      {
        file: 'lib/state/kv/commands/transaction.ts',
        find: 'return orderHolds(relation, (entry?.[target] ?? 0) - (operand as number))',
        replace: 'return orderHolds(relation, (entry?.[target] ?? 1) - (operand as number))'
      }
    ],
    by: delays
  },
  {
    name: 'hides-earlier-writes-from-transaction-range-reads',
    invariant: 'IK1',
    also: [],
    patches: [
      {
        file: 'lib/state/kv/commands/transaction.ts',
        find: 'staging.range({ from, to }, { reverse, keysOnly: countOnly }, (key, version) => {',
        replace: 'staging.rangeBefore({ from, to }, { reverse, keysOnly: countOnly }, (key, version) => {'
      }
    ],
    by: { scenario: 'requests/transaction-reads-its-own-writes' }
  }
]
