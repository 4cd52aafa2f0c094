// Finds the generation of a continuous backup that a running cluster may write, and claims one if it is entitled to.
//
// A cluster continues its own generation if that is the newest one and has the same history as its log. It begins a new
// one in an empty location unless that is a fault, or after a stopped owner that it descends from: by a restore, by
// `recover`, or as an older snapshot of its disk.
import { StrettoError } from '../../base/errors.ts'
import type { NodeRuntime } from '../../node/run/node-runtime.ts'
import type { Index } from '../../raft/types.ts'
import { type ClusterOrigin, readClusterOrigin } from '../../state/cluster-origin.ts'
import { moveAdvice, refusalOfLocation } from '../lease/directory-marks.ts'
import type { OwnerWatch } from '../lease/owner-watch.ts'
import {
  type Branch,
  claimGeneration,
  findGenerationOf,
  type Generation,
  type Lineage,
  readLineage,
  readLineageEnd,
  writeNewest
} from '../objects/lineage.ts'
import { fingerprintsOf } from '../objects/secret-fingerprints.ts'
import { highestRevision, planNewest } from '../restore/restore-plan.ts'
import { contradicts, type GenerationWriterParts } from './generation-writer.ts'
import { type Survey, type SurveyScope, surveyGeneration } from './survey.ts'

export interface GenerationClaimParts
  extends Pick<GenerationWriterParts, 'store' | 'options' | 'machine' | 'wallTime'> {
  readonly runtime: NodeRuntime
  readonly watch: OwnerWatch
  readonly warn: (line: string) => void
  /** Resolves with an index after which nothing was committed before the call; infinite if the node cannot know one. */
  readonly commitLimit: () => Promise<Index>
  /**
   * `hasSeenBackup`: this process has found its cluster's generation, so the store is the right one even if it is
   * empty.
   */
  readonly heads: { readonly hasSeenBackup: boolean }
}

export type GenerationClaim =
  | { readonly kind: 'granted'; readonly generation: Generation; readonly survey: Survey }
  /** `waiting`: for the proof that the owner has stopped. `refused`: only the operator can change it. */
  | { readonly kind: 'waiting' | 'refused'; readonly reason: string }

export async function claimBackup(parts: GenerationClaimParts, scope: SurveyScope): Promise<GenerationClaim> {
  const { store, runtime } = parts
  const cluster = runtime.metadataStore.metadata.clusterId!
  const lineage = await readRelevantLineage(parts)
  const owner = lineage.at(-1)
  if (owner?.cluster === cluster) {
    if (owner.number === 0) return beginGeneration(parts, lineage, null)
    const survey = await surveyGeneration(store, owner, scope)
    if (await isOtherHistory(parts, survey)) {
      const why = `${store.url} has another history of this cluster than its log, which may come from an older snapshot of a disk`
      return takeOver(parts, lineage, why, null)
    }
    return owner.record === 'missing'
      ? repairRecord(parts, lineage, survey)
      : { kind: 'granted', generation: owner, survey }
  }
  if (owner !== undefined && lineage.some(generation => generation.cluster === cluster))
    return {
      kind: 'refused',
      reason: `cluster ${owner.cluster} has taken over ${store.url} from this cluster: ${moveAdvice}`
    }
  const wasEmptied = owner === undefined && parts.heads.hasSeenBackup
  if (wasEmptied) parts.warn(`${store.url} was emptied, and the backup begins again: nothing may remove objects there`)
  const reason = wasEmptied ? null : await refusalOfLocation(store, runtime, owner)
  if (reason !== null) return { kind: 'refused', reason }
  if (owner === undefined) return beginGeneration(parts, lineage, null)
  const origin = readClusterOrigin(runtime.replicatedMachine.settings)
  return takeOver(parts, lineage, `this cluster replaces cluster ${owner.cluster} in ${store.url}`, origin)
}

/** A complete survey that changes nothing in the store; null if the claim of this generation no longer holds. */
export async function surveyClaimed(parts: GenerationClaimParts, claimed: Generation): Promise<Survey | null> {
  const owner = (await readRelevantLineage(parts)).at(-1)
  if (owner?.cluster !== claimed.cluster || owner.number !== claimed.number || owner.record === 'missing') return null
  const survey = await surveyGeneration(parts.store, owner, { kind: 'complete' })
  return (await isOtherHistory(parts, survey)) ? null : survey
}

/**
 * Each cold start of an ephemeral cluster adds a generation, so neither the owner nor a cluster that it has replaced
 * may read them all. The latter needs only its own generation to see that.
 */
async function readRelevantLineage({ store, runtime, options }: GenerationClaimParts): Promise<Lineage> {
  if (options.ephemeral !== true) return readLineage(store)
  const [cluster, end] = [runtime.metadataStore.metadata.clusterId!, await readLineageEnd(store)]
  const owner = end.at(-1)
  if (owner?.cluster === cluster) return end
  const own = owner === undefined ? null : await findGenerationOf(store, end, cluster)
  return own !== null && own.number < owner!.number ? [own, owner!] : readLineage(store)
}

export async function isOtherHistory({ runtime, commitLimit }: GenerationClaimParts, survey: Survey): Promise<boolean> {
  // Everything in the store was committed before the survey, so a log of the same history has all of it.
  const highest = Math.max(survey.promised, ...survey.positions.map(({ index }) => index))
  return highest > (await commitLimit()) || contradicts(runtime, survey)
}

async function takeOver(
  parts: GenerationClaimParts,
  lineage: Lineage,
  why: string,
  origin: ClusterOrigin | null
): Promise<GenerationClaim> {
  const { watch, warn } = parts
  const state = await watch.observe(lineage.at(-1)!, origin !== null)
  // An owner that has run beside this cluster has writes that this one is missing, even if it stops later.
  if (watch.hasSeenLife) {
    const advice = 'choose another location for this one, or stop the other one and restart this one'
    return {
      kind: 'refused',
      reason: `${why}, but the owner of the backup has written since this node started: ${advice}`
    }
  }
  if (state !== 'stopped')
    return { kind: 'waiting', reason: `${why}; it makes sure that the owner of the backup has stopped` }
  const claim = await beginGeneration(parts, lineage, origin && (await findBranch(parts, lineage, origin)))
  if (claim.kind === 'granted') warn(`${why}; it begins generation ${claim.generation.number} of the backup`)
  return claim
}

/**
 * The part of the backup that the cluster began with, for a restore before its first full backup;
 * null if it is unknown.
 */
async function findBranch(
  { store, warn }: GenerationClaimParts,
  lineage: Lineage,
  origin: ClusterOrigin
): Promise<Branch | null> {
  const [parent, ...forks] = lineage.filter(({ cluster }) => cluster === origin.cluster)
  if (parent === undefined || forks.length > 0) return null
  try {
    const { generation, index } = await planNewest(store, lineage, parent)
    if (generation !== parent) return { cluster: generation.cluster, generation: generation.number, index }
    if (index > origin.index)
      warn(
        `this cluster began with record ${origin.index} of cluster ${parent.cluster}, whose backup goes on to record ${index}`
      )
    return { cluster: parent.cluster, generation: parent.number, index: Math.min(index, origin.index) }
  } catch (error) {
    if (!(error instanceof StrettoError) || error.code !== 'CORRUPT') throw error
    return { cluster: parent.cluster, generation: parent.number, index: origin.index }
  }
}

async function beginGeneration(
  parts: GenerationClaimParts,
  lineage: Lineage,
  parent: Branch | null
): Promise<GenerationClaim> {
  const number = (lineage.at(-1)?.number ?? 0) + 1
  const generation = await claim(parts, lineage, number, { parent, time: parts.wallTime() })
  // Another node of this cluster may have been first, and may have written already.
  const survey = await surveyGeneration(parts.store, generation, { kind: 'complete' })
  if (generation.cluster === parts.runtime.metadataStore.metadata.clusterId && !(await isOtherHistory(parts, survey)))
    return { kind: 'granted', generation, survey }
  return { kind: 'waiting', reason: `another cluster has claimed ${parts.store.url} at the same time` }
}

async function repairRecord(parts: GenerationClaimParts, lineage: Lineage, survey: Survey): Promise<GenerationClaim> {
  const { store, warn } = parts
  const { cluster, number, hasFirstLayout } = lineage.at(-1)!
  warn(
    `${store.url} has lost the record of generation ${number}, which is written again: no rule of the bucket may remove objects`
  )
  const generation = await claim(parts, lineage, number, { parent: null, time: 0 })
  if (generation.cluster !== cluster)
    return { kind: 'waiting', reason: `another cluster has claimed ${store.url} at the same time` }
  // An instance that has begun empty meanwhile finds this record by the hint, if it may not list.
  if (parts.options.ephemeral === true) await writeNewest(store, generation)
  return { kind: 'granted', generation: { ...generation, hasFirstLayout }, survey }
}

async function claim(
  { store, runtime, machine, options }: GenerationClaimParts,
  lineage: Lineage,
  number: number,
  terms: Pick<Generation, 'parent' | 'time'>
): Promise<Generation> {
  const revision = Math.max(await highestRevision(store, lineage), machine()?.revision() ?? 0)
  const cluster = runtime.metadataStore.metadata.clusterId!
  return claimGeneration(store, number, { ...terms, cluster, revision }, fingerprintsOf(options, cluster))
}
