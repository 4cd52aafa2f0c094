// All planted mutants, in the order in which `npm run mutants` lists them.
import { accounts } from './accounts.ts'
import { clients } from './clients.ts'
import { clonedDirectories } from './cloned-directories.ts'
import { contention } from './contention.ts'
import { continuousBackups } from './continuous-backups.ts'
import { definedMachines } from './defined-machines.ts'
import { diskSpace } from './disk-space.ts'
import { divergence } from './divergence.ts'
import { elections } from './elections.ts'
import { history } from './history.ts'
import { indexes } from './indexes.ts'
import { leases } from './leases.ts'
import { lifeCycle } from './life-cycle.ts'
import { listings } from './listings.ts'
import { liveness } from './liveness.ts'
import { locks } from './locks.ts'
import { membership } from './membership.ts'
import type { Mutant } from './mutant.ts'
import { queues } from './queues.ts'
import { readRounds } from './read-rounds.ts'
import { recipes } from './recipes.ts'
import { recovery } from './recovery.ts'
import { replication } from './replication.ts'
import { resumption } from './resumption.ts'
import { scenarios } from './scenarios.ts'
import { slowVotes } from './slow-votes.ts'
import { smallClusters } from './small-clusters.ts'
import { snapshots } from './snapshots.ts'
import { stalls } from './stalls.ts'
import { state } from './state.ts'
import { storage } from './storage.ts'
import { transactions } from './transactions.ts'
import { undo } from './undo.ts'
import { upgrade } from './upgrade.ts'
import { users } from './users.ts'
import { varyingLatency } from './varying-latency.ts'
import { watches } from './watches.ts'
import { yielding } from './yielding.ts'

export const planted: readonly Mutant[] = [
  ...elections,
  ...yielding,
  ...slowVotes,
  ...replication,
  ...recovery,
  ...state,
  ...storage,
  ...clients,
  ...readRounds,
  ...varyingLatency,
  ...accounts,
  ...clonedDirectories,
  ...continuousBackups,
  ...smallClusters,
  ...listings,
  ...recipes,
  ...leases,
  ...liveness,
  ...stalls,
  ...diskSpace,
  ...scenarios,
  ...upgrade,
  ...divergence,
  ...membership,
  ...snapshots,
  ...resumption,
  ...lifeCycle,
  ...watches,
  ...history,
  ...transactions,
  ...contention,
  ...locks,
  ...queues,
  ...undo,
  ...definedMachines,
  ...users,
  ...indexes
]

/** Codes of all invariants that the simulator checks. Each has at least one mutant. */
export const checkedInvariants: readonly string[] = [
  'IS1 IS2 IS3 IS4 IS5 IS6 IS7 IS8 IS9 IS10 IP1 IP2 IP3 IP4 IC1 IC2 IA1 IA2 IA3 IA4 IA6 ID1 ID4 ID5 ID7 ID8 ID9 ID10 IX1 IX4 IK1 IK2 IK3 IK4 IK5 IO1',
  'IE1 IE2 IE3 IE4 IE5 IQ1 IQ2',
  'IB1 IB2 IB3 IB4 IV1 IV2 IV3 IL1 IL2 IL3 IL4 IL5 IL6 IL7 IL8 IL9 IL11 IL12 IL13 IL14 IL15 IL16 IL17 IL20',
  'IF1 IF2 IF3 IF4 IU1 IU2 IR1 IR2 IW1 IW2 IW3 IW4 IW5 IW6'
].flatMap(codes => codes.split(' '))
