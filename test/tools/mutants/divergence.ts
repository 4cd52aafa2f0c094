// Bugs in the comparison of states: no comparison, an incomplete hash, or a minority that decides.
import { type Mutant, without } from './mutant.ts'

const diverged = { scenario: 'corruption/diverged-replica-discards-state' }

export const divergence: readonly Mutant[] = [
  {
    name: 'never-compares-state-hashes',
    invariant: 'IA6',
    also: [],
    patches: [
      without(
        'lib/state/state-hash.ts',
        `if (record !== null && record.votes.length > 0 && record.comparedIndex === this.#hashRecordIndex)
      this.#compare(record)`
      )
    ],
    by: diverged
  },
  {
    name: 'forgets-the-state-hash-at-a-restart',
    invariant: 'IA6',
    also: [],
    patches: [without('lib/state/replicated-machine.ts', 'this.hash.restore(sidecar.hash)')],
    by: diverged
  },
  {
    name: 'finds-divergence-by-a-minority-of-voters',
    invariant: 'IA6',
    also: [],
    patches: [
      {
        file: 'lib/state/divergence.ts',
        find: 'if (2 * count <= voters) continue',
        replace: 'if (2 * count < votes.length) continue'
      }
    ],
    by: diverged
  },
  {
    name: 'keeps-a-state-that-differs-from-the-majority',
    invariant: 'IA6',
    also: [],
    patches: [
      without('lib/state/state-hash.ts', 'if (this.#divergedAt === 0) this.#divergedAt = record.comparedIndex')
    ],
    by: diverged
  }
]
