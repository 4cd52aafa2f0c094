// The events and actions of the life cycle of a node (`phases.ts`).

import type { Vacancy } from '../../backup/lease/backup-vacancy.ts'
import type { BootstrappedCluster } from '../../network/bootstrap.ts'
import type { BootstrapPlan, BootstrapSurvey } from '../../network/bootstrap-plan.ts'
import type { InitCall } from '../../protocol/peer.ts'
import type { DnsAnswer } from '../dns/dns-members.ts'

/** Why a run ends without a fault. It also names the log event. */
export type RestartCause = keyof typeof restartLines

export type LifeEvent<Run> =
  | { readonly kind: 'no-cluster' }
  | { readonly kind: 'resolved'; readonly answer: DnsAnswer }
  | { readonly kind: 'unresolved'; readonly fault: string }
  | { readonly kind: 'surveyed'; readonly survey: BootstrapSurvey }
  | { readonly kind: 'backup-read'; readonly vacancy: Vacancy }
  | { readonly kind: 'init' }
  | { readonly kind: 'init-lapsed'; readonly number: number }
  | { readonly kind: 'agreed'; readonly cluster: BootstrappedCluster }
  | { readonly kind: 'admitted'; readonly cluster: BootstrappedCluster }
  | { readonly kind: 'refused'; readonly obstacle: string }
  | { readonly kind: 'deferred'; readonly clusterId: string }
  | { readonly kind: 'end-checked'; readonly hasEnded: boolean }
  /** A member has the id that this node has taken from DNS. `suffix` is random. */
  | { readonly kind: 'id-taken'; readonly suffix: string }
  | { readonly kind: 'restoring'; readonly reason: string }
  | { readonly kind: 'asking'; readonly addresses: readonly string[] }
  | { readonly kind: 'verifying'; readonly reason: string }
  | { readonly kind: 'opened'; readonly run: Run }
  | { readonly kind: 'open-failed'; readonly error: Error }
  | { readonly kind: 'run-failed'; readonly run: Run; readonly error: Error }
  | { readonly kind: 'restart'; readonly run: Run; readonly cause: RestartCause }
  /** The node was removed from its cluster, or an option names another one. */
  | { readonly kind: 'expelled'; readonly run: Run; readonly error: Error }
  | { readonly kind: 'closed' }
  | { readonly kind: 'space' }
  | { readonly kind: 'descriptors' }
  /** The process was asked to end. `close` follows when the node has departed and its clients are gone. */
  | { readonly kind: 'stop'; readonly isInstallingState?: boolean }
  | { readonly kind: 'close' }

/** What the supervisor has to do. The comment of each action names the events with which it reports the outcome. */
export type LifeAction<Run> =
  /** Opens the data directory, and reports `opened` or `open-failed`. An empty directory first reports `no-cluster`. */
  | { readonly kind: 'open'; readonly afterMs: number }
  /** Reads DNS, and reports `resolved` or `unresolved`. */
  | { readonly kind: 'resolve'; readonly afterMs: number }
  /** Reads whether a cluster owns the backup, and reports `backup-read`. */
  | { readonly kind: 'read-backup'; readonly afterMs: number }
  /** Asks the backup whether the cluster has ended, and reports `end-checked`. */
  | { readonly kind: 'check-end'; readonly clusterId: string }
  /** Starts the bootstrap or replaces its plan. It reports `surveyed` when answers change, and finally `agreed`. */
  | { readonly kind: 'bootstrap'; readonly plan: BootstrapPlan }
  /** Logs the addresses that `stretto init` overrules, and reports `init-lapsed` after `forMs`. */
  | { readonly kind: 'overrule'; readonly init: InitCall; readonly forMs: number }
  /**
   * Asks for admission, and reports `admitted`, `deferred` (the cluster is full), `refused` or `id-taken`. If
   * `clusterId` is null, the node joins whichever cluster answers.
   */
  | {
      readonly kind: 'join'
      readonly at: readonly string[]
      readonly clusterId: string | null
      readonly afterMs: number
    }
  /** The next opening of the data directory, which belongs to no cluster, uses this id. */
  | { readonly kind: 'rename'; readonly id: string }
  /** Ends the bootstrap, and logs why the node is no member. */
  | { readonly kind: 'stand-by'; readonly clusterId: string }
  /** Stores the cluster in the data directory and ends the search; the opening continues. */
  | { readonly kind: 'enter'; readonly cluster: BootstrappedCluster; readonly isNew: boolean }
  /** Starts the services that need a run. They report `expelled` if the node must leave its cluster. */
  | { readonly kind: 'serve'; readonly run: Run }
  /** Hands over the vote and the leadership. Without a run, this completes immediately. */
  | { readonly kind: 'depart'; readonly run: Run | null }
  /** Ends the search, the opening or the run, and reports `closed`. */
  | { readonly kind: 'close' }
  /** Waits until the disk has free space, and reports `space`. */
  | { readonly kind: 'await-space' }
  /** Waits until the process can open files again, and reports `descriptors`. */
  | { readonly kind: 'await-descriptors' }
  | { readonly kind: 'log-restart'; readonly event: string; readonly text: string }
  | { readonly kind: 'log-fault'; readonly error: Error }

export const restartLines = {
  snapshot: { event: 'snapshot', text: 'replaced the state by a snapshot of the leader, or by one built from the log' },
  outdated: {
    event: 'outdated',
    text: 'restarting to catch up with the changes made on another copy of this data directory'
  },
  restore: { event: 'restore', text: 'starts again to restore the backup, since no other node has sent the data' },
  conversion: {
    event: 'conversion',
    text: 'restarting, because there is now enough space to convert the state of the older version'
  }
}
