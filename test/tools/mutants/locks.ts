// Bugs in locks: two holders at a time, and writes of a former holder.
import { type Mutant, without } from './mutant.ts'

export const locks: readonly Mutant[] = [
  {
    name: 'ignores-the-fencing-token-of-a-write',
    invariant: 'IF2',
    also: [],
    patches: [
      {
        file: 'lib/state/kv/commands/execute.ts',
        find: 'if (fencing !== null && holder?.createRevision !== fencing.token) {',
        replace: 'if (fencing !== null && fencing.token < 0) {'
      }
    ],
    by: { faults: ['delay'] }
  },
  {
    name: 'grants-a-lock-that-is-held',
    invariant: 'IF2',
    also: [],
    patches: [
      {
        file: 'lib/client/lock/wait-queue.ts',
        find: 'if (other === null) return\n',
        replace: 'if (token > 0) return\n'
      }
    ],
    by: { faults: ['delay'] }
  },
  {
    name: 'never-notices-that-a-lock-is-free',
    invariant: 'IL5',
    also: [],
    patches: [
      {
        file: 'lib/client/lock/acquisition.ts',
        find: 'if (waitMs === 0 || waitMs === Infinity) return',
        replace: 'if (waitMs >= 0) return'
      },
      {
        file: 'lib/client/lock/wait-queue.ts',
        find: 'for await (const batch of watch) if (hasChanges(batch)) return',
        replace: 'for await (const batch of watch) if (hasChanges(batch) && revision < 0) return'
      }
    ],
    by: { faults: ['delay'] }
  },
  {
    name: 'keeps-a-lock-after-losing-its-lease',
    invariant: 'IF2',
    also: [],
    patches: [without('lib/client/lock/lease-guard.ts', 'lease.onEnd(why => this.#lose(why))')],
    by: { faults: ['partition', 'isolate-leader', 'pause', 'delay'] }
  }
]
