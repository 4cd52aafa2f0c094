// Inspects the data directory of a stopped node: reads and checks all of it, without changing a byte.
//
// This is the first of the offline tools, which an operator uses in order of increasing risk:
//
// - `inspect.ts` reports what a directory holds and what is wrong with it.
// - `repair.ts` rebuilds a directory from its intact parts, so that the other members can send the rest.
// - `recover.ts` creates a new cluster from the best survivor, after a quorum is lost for good.
// - `restore.ts` creates a new cluster from a backup.
//
// The checks (`check-directory.ts`) use the same recovery code as a starting node, so both judge a directory alike. No
// tool destroys what it works from, because that may be the last copy of the data: `repair` moves replaced files aside,
// and the others write to a new directory.
import type { ChainedLogId, Membership, NodeId } from '../raft/types.ts'
import { type DirectoryCheck, isBootstrapped, withDirectoryCheck } from './check-directory.ts'
import type { StateCheck } from './check-state.ts'
import { applicationNote, isOfApplication } from './directory-owner.ts'
import { planRepair } from './plan-repair.ts'

/** The output of `stretto inspect -o json`. Its field names must not change. */
export interface Inspection {
  readonly directory: string
  readonly sound: boolean
  readonly id: NodeId | null
  readonly incarnation: string | null
  readonly clusterId: string | null
  readonly boot: number | null
  readonly term: number | null
  readonly vote: string | null
  readonly mark: ChainedLogId | null
  readonly base: (ChainedLogId & { readonly state: number; readonly machineVersion: number }) | null
  readonly log: LogFacts | null
  readonly members: readonly MemberFacts[]
  readonly state: StateFacts | null
  readonly trusted: boolean
  /** False if `repair` has nothing to do: nothing is corrupt, or the running cluster repairs it automatically. */
  readonly needsRepair: boolean
  /** The faults that were found, one sentence each. */
  readonly findings: readonly string[]
  /** Remarks that are not faults, one sentence each. */
  readonly notes: readonly string[]
}

interface LogFacts {
  /** 0 if the log holds no record above its base. */
  readonly firstIndex: number
  readonly lastIndex: number
  readonly lastTerm: number
  readonly chain: number
  readonly blocks: number
  readonly bytes: number
}

export interface MemberFacts {
  readonly id: NodeId
  readonly address: string
  readonly role: 'voter' | 'learner' | 'leaving'
  readonly incarnation: string
}

interface StateFacts {
  readonly folder: string
  readonly kind: string
  readonly appliedIndex: number | null
  readonly appliedTerm: number | null
  readonly revision: number
  readonly compactedRevision: number
  readonly sessions: number
  readonly clusterTime: number
  readonly rows: Readonly<Record<string, number>>
  readonly bytes: number
}

/** @throws OpenError if the directory is in use, or is no data directory */
export async function inspectDirectory(directory: string): Promise<Inspection> {
  return withDirectoryCheck(directory, async (check, scratch) => {
    const description = await describeWithOwner(directory, check)
    if (description.sound) return { ...description, needsRepair: false }
    const { log, state, unmendable } = await planRepair(directory, check, scratch)
    return { ...description, needsRepair: log !== null || state !== null || unmendable.length > 0 }
  })
}

/**
 * Describes a directory and checks whose it is: until an application's machine has flushed, it looks
 * like an empty store.
 */
async function describeWithOwner(directory: string, check: DirectoryCheck): Promise<Omit<Inspection, 'needsRepair'>> {
  const description = describeDirectory(directory, check)
  const { state, notes } = description
  if (!(await isOfApplication(check))) return description
  const kind = state?.kind === 'other' ? 'other' : 'embedded'
  return { ...description, state: state && { ...state, kind }, notes: [applicationNote, ...notes] }
}

export function describeDirectory(directory: string, check: DirectoryCheck): Omit<Inspection, 'needsRepair'> {
  const { metadata: metadataCheck, log, state } = check
  const { metadata } = metadataCheck
  const isInCluster = isBootstrapped(check)
  const findings = isInCluster
    ? unique([
        ...metadataCheck.findings,
        ...log.findings,
        ...(state?.findings ?? []),
        ...check.integrityFaults,
        ...(check.missingStateFault === null ? [] : [check.missingStateFault])
      ])
    : []
  const notes = notesOf(check, isInCluster)
  return {
    directory,
    sound: findings.length === 0,
    id: metadata?.id ?? null,
    incarnation: metadata?.incarnation ?? null,
    clusterId: metadata?.clusterId ?? log.base?.clusterId ?? null,
    boot: metadata?.bootNumber ?? null,
    term: metadata?.hardState.term ?? null,
    vote: metadata?.hardState.vote ?? null,
    mark: metadata?.acknowledged ?? null,
    base: baseFacts(check),
    log: logFacts(check),
    members: membersOf(log.membership),
    state: state === null ? null : stateFacts(state),
    trusted: isInCluster && metadata !== null && log.recovered !== null && check.integrityFaults.length === 0,
    findings,
    notes
  }
}

function notesOf({ log, state, leftovers }: DirectoryCheck, isInCluster: boolean): string[] {
  const notes = leftovers.map(name => `${name} is left over: the next start removes it`)
  if (!isInCluster) notes.push('this node belongs to no cluster yet')
  if (log.recovered?.leftovers === true) notes.push('blocks below the base are still to be freed')
  if (state?.kind === 'other') notes.push('the state has a format of its own: it was not read')
  return notes
}

function baseFacts({ log }: DirectoryCheck): Inspection['base'] {
  if (log.base === null) return null
  const { index, term, chain, state, machineVersion } = log.base.base
  return { index, term, chain, state, machineVersion }
}

function logFacts({ log: { recovered } }: DirectoryCheck): LogFacts | null {
  if (recovered === null) return null
  const { blockIndex } = recovered
  const { start, tail, blocks } = blockIndex
  return {
    firstIndex: blocks === 0 ? 0 : start.index + 1,
    lastIndex: tail.index,
    lastTerm: tail.term,
    chain: tail.chain,
    blocks,
    bytes: blockIndex.bytes
  }
}

export function membersOf(membership: Membership | null): MemberFacts[] {
  if (membership === null) return []
  const { voters, learners } = membership
  return membership.members.map(({ key, id, address, incarnation }) => {
    const role = voters.includes(key) ? 'voter' : learners.includes(key) ? 'learner' : 'leaving'
    return { id, address, role, incarnation }
  })
}

function stateFacts(state: StateCheck): StateFacts {
  return {
    folder: state.name,
    kind: state.kind,
    appliedIndex: state.applied?.index ?? null,
    appliedTerm: state.applied?.term ?? null,
    revision: state.revision,
    compactedRevision: state.compactedRevision,
    sessions: state.sidecar?.sessions.length ?? 0,
    clusterTime: state.sidecar?.time ?? 0,
    rows: state.rows,
    bytes: state.bytes
  }
}

function unique(findings: readonly string[]): string[] {
  return [...new Set(findings)]
}
