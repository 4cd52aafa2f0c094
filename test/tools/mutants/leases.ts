// Bugs in leases: they end too early or never, or their holder is not notified in time.
import { type Mutant, without } from './mutant.ts'

export const leases: readonly Mutant[] = [
  {
    name: 'advances-cluster-time-too-fast',
    invariant: 'IF1',
    also: [],
    patches: [
      { file: 'lib/state/cluster-time.ts', find: 'this.#time += passed', replace: 'this.#time += 1.5 * passed' }
    ],
    by: { faults: ['delay'] }
  },
  {
    name: 'keeps-the-time-of-a-deposed-leader',
    invariant: 'IF1',
    also: [],
    patches: [without('lib/state/cluster-time.ts', 'if (term > this.#term) this.#time = 0')],
    by: { scenario: 'cluster-time/deposed-leader-gives-up-its-time' }
  },
  {
    name: 'counts-a-lease-from-its-reply-without-margin',
    invariant: 'IF1',
    also: [],
    patches: [
      {
        file: 'lib/client/lock/lease.ts',
        find: 'Math.max(this.#sentAt, sentAt)',
        replace: 'Math.max(this.#keeper.now(), sentAt)'
      },
      { file: 'lib/client/lock/lease.ts', find: 'this.ttl * (1 - marginShare)', replace: 'this.ttl + 0 * marginShare' }
    ],
    by: { faults: ['partition', 'isolate-leader', 'delay', 'slow', 'drop'] }
  },
  {
    name: 'renews-a-lease-for-one-millisecond',
    invariant: 'IF1',
    also: ['IA3'],
    patches: [
      {
        file: 'lib/state/kv/leases/lease-table.ts',
        find: 'this.#setDeadline(lease, time + lease.ttlMs)',
        replace: 'this.#setDeadline(lease, time + 1)'
      }
    ],
    by: { faults: ['delay'] }
  },
  {
    name: 'refuses-a-write-whose-lease-exists',
    invariant: 'IA3',
    also: [],
    patches: [
      {
        file: 'lib/state/kv/commands/execute.ts',
        find: 'if (leaseId !== 0 && leases.find(leaseId) === undefined)',
        replace: 'if (leaseId !== 0)'
      }
    ],
    by: { faults: ['delay'] }
  },
  {
    name: 'never-answers-a-revocation',
    invariant: 'IL5',
    also: [],
    patches: [
      {
        file: 'lib/client/lock/leases.ts',
        find: 'await attempt\n',
        replace: 'await new Promise(() => attempt)\n'
      }
    ],
    by: { faults: ['delay'] }
  },
  {
    name: 'never-expires-leases',
    invariant: 'IF1',
    also: [],
    patches: [without('lib/node/requests/lease-expiry.ts', "if (this.#polled === 'no') this.#poll()")],
    by: { faults: ['delay'] }
  },
  {
    name: 'logs-cluster-time-too-rarely-while-idle',
    invariant: 'IF1',
    also: [],
    patches: [
      {
        file: 'lib/node/requests/lease-expiry.ts',
        find: 'unrecordedMs < unrecordedMsMin',
        replace: 'unrecordedMs < 1000 * unrecordedMsMin'
      }
    ],
    by: { scenario: 'cluster-time/lease-expires-despite-restarts' }
  }
]
