// Leaks of bytes, slots and credit, which harm nobody until they have added up to a limit.
import type { Mutant } from './mutant.ts'

function leak(name: string, invariant: 'IQ1' | 'IQ2', file: string, find: string, replace = ''): Mutant {
  const by = { scenario: 'requests/every-end-settles-the-accounts' }
  return { name: `leak-${name}`, invariant, also: [], patches: [{ file: `lib/${file}`, find, replace }], by }
}

export const accounts: readonly Mutant[] = [
  leak(
    'abandoned-write-keeps-its-bytes',
    'IQ1',
    'client/write/write-queue.ts',
    'this.flightBytes -=',
    'if (!batch.abandoned) this.flightBytes -='
  ),
  leak(
    'split-read-is-not-counted',
    'IQ1',
    'client/read/read-queue.ts',
    '+= read.bytes + readOverheadBytes',
    '+= read.bytes'
  ),
  leak(
    'unsent-request-keeps-its-cost',
    'IQ1',
    'client/connection/requests.ts',
    "else if (this.#load === 'queued') this.lane.flow?.dropped(this.cost)"
  ),
  leak('ended-watch-keeps-its-window', 'IQ1', 'client/watch/subscription.ts', 'this.#window.close()'),
  leak('aborted-range-stays-in-its-backlog', 'IQ2', 'client/read/range.ts', "this.#leaveBacklog('cancelled')"),
  leak(
    'previous-values-earn-no-credit',
    'IQ2',
    'client/watch/received-changes.ts',
    'this.#previousCost += previous?.value?.length ?? 0'
  ),
  leak(
    'closed-connection-keeps-its-load',
    'IQ1',
    'server/clients/load.ts',
    'this.removed(connection, connection.cost, false)'
  ),
  leak(
    'refused-request-stays-in-transit',
    'IQ2',
    'server/clients/load.ts',
    'if (window !== null) window.used -=',
    'if (window !== null && isServed) window.used -='
  ),
  leak(
    'cancelled-scan-keeps-its-slot',
    'IQ2',
    'server/clients/scans.ts',
    '?.source?.close()\n    this.#open.delete(number)',
    '?.source?.close()'
  ),
  leak(
    'closed-connection-keeps-its-watches',
    'IQ1',
    'server/clients/watches.ts',
    'this.#feed?.feed.close()\n    this.#active.clear()',
    'this.#active.clear()'
  ),
  leak(
    'waiting-reservation-keeps-its-cost',
    'IQ1',
    'server/reservations/reservation-table.ts',
    'this.#cost -=',
    'if (wasHeld) this.#cost -='
  ),
  leak(
    'refused-membership-request-keeps-its-slot',
    'IQ2',
    'cluster/membership/membership-service.ts',
    'other => other !== pending)',
    'other => other !== pending || error !== null)'
  )
]
