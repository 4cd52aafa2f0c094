// The upload of a node that stops, or whose cluster may have ended. It uploads what it has, whatever its role: its disk
// may be gone afterwards.

import { sleep } from '../../base/process/sleep.ts'
import { errorText } from '../../base/usage-error.ts'
import type { NodeRuntime } from '../../node/run/node-runtime.ts'
import { isOnlyVoter } from '../../raft/membership.ts'
import type { Index } from '../../raft/types.ts'
import { endMark, setMark } from '../lease/directory-marks.ts'
import { followLog, listLogs } from '../objects/catalog.ts'
import { type Generation, readGeneration, unlessCorrupt } from '../objects/lineage.ts'
import { shortWaits } from '../pace.ts'
import { claimBackup, type GenerationClaim, isOtherHistory } from './generation-claim.ts'
import { chainAt, GenerationWriter } from './generation-writer.ts'
import { type LeaderUploads, replicatedIndex, type UploadParts } from './leader-uploads.ts'
import { type KnownEnd, type SurveyScope, surveyGeneration } from './survey.ts'

export interface LastUploadParts extends UploadParts {
  /** Null unless this node has been uploading as the leader. */
  readonly leadership: () => Pick<LeaderUploads, 'writer' | 'fullBackup' | 'isDamaged'> | null
  /** Aborts when the time for the stop is over. */
  readonly signal: AbortSignal
}

const attemptsWithListing = 3

/** One node's last upload, which can be repeated. */
export class LastUpload {
  /** The latest writer. */
  writer: GenerationWriter | null = null
  /** Every write of this node is in the backup for good, so a later fault loses nothing. */
  isKept = false
  readonly #parts: LastUploadParts
  readonly #runtime: NodeRuntime
  /** What the next quick survey trusts; null before the first one. */
  #known: KnownEnd | null = null

  constructor(parts: LastUploadParts, runtime: NodeRuntime) {
    this.#parts = parts
    this.#runtime = runtime
  }

  /**
   * Uploads the log. Resolves with null if the node has nothing to upload, or if its cluster may not write.
   * @param isComplete - Lists all objects that a restore needs, and replaces those that are lost.
   */
  async send(isComplete = false): Promise<GenerationWriter | null> {
    const { times, wallTime, sampleClock, leadership } = this.#parts
    const runtime = this.#runtime
    if (this.#end === 0) return null
    let writer = await this.#open(isComplete)
    if (writer !== null && (writer.restorable?.index ?? 0) < this.#end) this.isKept = false
    if (writer?.needsState === true) {
      if (runtime.node.applied === 0) return null
      await leadership()?.fullBackup
      writer = await this.#open()
      if (writer?.needsState === true) {
        this.#known = { generation: writer.generation, restorable: await writer.sendState() }
        writer = await this.#open()
      }
    }
    if (writer === null) return null
    const end = this.#end
    sampleClock(runtime, end)
    await writer.sendLog(end, times, this.#isWholeCluster(end) ? wallTime() : 0)
    if ((writer.restorable?.index ?? 0) < end) throw new Error('the log no longer continues the backup')
    return writer
  }

  /**
   * Uploads the end of the log that this node does not know to be committed, because its leader may have acknowledged
   * those writes just before it was lost. A majority could still replace them in the cluster's own generation. So they
   * go into the `successor` with which this node ends its cluster, and count only if that claim becomes valid.
   */
  async sendRest(own: Generation, successor: Generation): Promise<void> {
    const { store, times, sampleClock } = this.#parts
    const runtime = this.#runtime
    const { parent } = successor
    const last = runtime.log.tail.index
    if (parent?.generation !== own.number || last <= parent.index) return
    const { end } = await surveyGeneration(store, own, { kind: 'quick', known: null })
    // A later leader may have replaced this part of the log, and have uploaded its own records instead.
    if (end?.index !== parent.index || end.chain === null || end.chain !== (await chainAt(runtime, end.index))) return
    const writer = new GenerationWriter(this.#parts, runtime, successor)
    writer.adopt(await surveyGeneration(store, successor, { kind: 'complete' }))
    sampleClock(runtime, last)
    await writer.sendLog(last, times, 0)
  }

  /** One attempt of a node whose writes have another replica, on its own disk or on that of a voter. */
  async sendOnce(): Promise<void> {
    const writer = await this.send()
    if (writer === null || !this.#isWholeCluster(writer.restorable!.index)) return
    await this.#parts.heads.end()
    await writer.sendHead('closed')
  }

  /** The stop of an ephemeral voter. It tries until the upload is complete, or the requests are aborted. */
  async sendFinal(): Promise<void> {
    const { heads } = this.#parts
    const runtime = this.#runtime
    heads.note({ kind: 'released' })
    let failures = 0
    const { writer, tenure } = await this.#persist(async () => {
      const writer = await this.send().catch((error: unknown) =>
        ++failures < attemptsWithListing ? Promise.reject(error) : this.#sendUnlisted(error)
      )
      if (writer === null) return { writer, tenure: heads.lease!.tenure }
      const { index } = writer.restorable!
      if (index < (isSoleVoter(runtime) ? runtime.log.tail.index : this.#end)) return null
      return { writer, tenure: await heads.confirm(runtime) }
    })
    if (tenure.name === 'replaced') throw new Error(`cluster ${tenure.successor} has taken the backup over`)
    this.isKept = true
    if (writer === null || !isSoleVoter(runtime)) return
    // Objects may have been removed since the leader's last inventory, and nobody can replace them after this node.
    let checked = writer
    const leadership = this.#parts.leadership()
    const canList = writer !== leadership?.writer
    if (leadership?.isDamaged === true || (canList && (await this.#persist(() => this.#seesDamage(writer))))) {
      this.isKept = false
      checked = await this.#persist(() => this.send(true))
      this.isKept = true
    }
    // The next cluster begins as soon as the closed head arrives, so this node must not serve again after a crash.
    await setMark(runtime.directory, endMark(writer.generation.cluster))
    await heads.end()
    await this.#persist(() => checked.sendHead('closed').then(() => true))
  }

  /**
   * A store may refuse only listings. A sole voter then continues its own uploads, as it has done while it served.
   * Rejects with `error` if they cannot be continued.
   */
  async #sendUnlisted(error: unknown): Promise<GenerationWriter> {
    const { times, wallTime, sampleClock, leadership } = this.#parts
    const runtime = this.#runtime
    const writer = leadership()?.writer
    if (writer?.restorable == null || writer.needsState || !isSoleVoter(runtime)) throw error
    if (!(await this.#hasRecord(writer.generation))) throw error
    this.writer = writer
    const end = this.#end
    sampleClock(runtime, end)
    await writer.sendLog(end, times, this.#isWholeCluster(end) ? wallTime() : 0)
    return writer
  }

  /**
   * Whether a listing of the log objects contradicts the writer. The service is down until the backup is closed, so a
   * listing that takes long is given up.
   */
  async #seesDamage({ generation, restorable }: GenerationWriter): Promise<boolean> {
    const { env, store, pace, signal } = this.#parts
    const { index, stateIndex } = restorable!
    const base = { index: stateIndex, chain: null, time: 0 }
    const logs = await Promise.race([
      listLogs(store, generation, stateIndex),
      sleep(env, shortWaits(pace).lastListingMs, signal)
    ])
    return logs !== undefined && (followLog(logs, base).at(-1) ?? base).index !== index
  }

  /** Repeats the attempt until it has a result. */
  async #persist<T>(attempt: () => Promise<T | null>): Promise<T> {
    const { env, pace, signal, warn } = this.#parts
    for (;;) {
      try {
        const result = await attempt()
        if (result !== null) return result
      } catch (error) {
        signal.throwIfAborted()
        warn(`the last node stays until its writes are in the backup: ${errorText(error)}`)
      }
      await sleep(env, shortWaits(pace).lastUploadRetryMs, signal)
    }
  }

  /** An ephemeral leader may have acknowledged more in an earlier run than its lease has let it commit in this one. */
  get #end(): Index {
    return this.#parts.heads.lease === null ? this.#runtime.node.applied : replicatedIndex(this.#runtime)
  }

  /** Only a sole voter knows that the whole cluster stops, and that it has every write. */
  #isWholeCluster(index: Index): boolean {
    return isSoleVoter(this.#runtime) && index === this.#runtime.log.tail.index
  }

  /** Null if the cluster may not write. */
  async #open(isComplete = false): Promise<GenerationWriter | null> {
    const known = this.#known ?? this.#parts.leadership()?.writer ?? null
    const claim = await this.#claim(isComplete ? { kind: 'complete' } : { kind: 'quick', known })
    if (claim.kind === 'refused' && this.#parts.heads.lease === null) return null
    if (claim.kind !== 'granted') throw new Error(claim.reason)
    const { generation, survey } = claim
    this.writer = new GenerationWriter(this.#parts, this.#runtime, generation)
    this.writer.adopt(survey)
    // The next head no longer names a full backup that is lost, but the next survey must still miss it.
    this.#known = { generation, restorable: survey.end ?? survey.trusted }
    return this.writer
  }

  async #claim(scope: SurveyScope): Promise<GenerationClaim> {
    const { store, heads } = this.#parts
    const runtime = this.#runtime
    const tenure = heads.lease === null ? null : await heads.findTenure(runtime)
    const limit = (): Index => (isSoleVoter(runtime) ? runtime.log.tail.index : Number.POSITIVE_INFINITY)
    const parts = { ...this.#parts, runtime, commitLimit: () => Promise.resolve(limit()) }
    if (tenure === null || !('generation' in tenure)) return claimBackup(parts, scope)
    const { generation } = tenure
    if (tenure.name === 'owner' && !(await this.#hasRecord(generation))) {
      this.isKept = false
      // An emptied store begins with generation 1, and a full backup that arrived later in this one would hide that.
      await this.#parts.leadership()?.fullBackup
      const claim = await claimBackup(parts, scope)
      if (claim.kind === 'granted')
        heads.note({ kind: 'found', tenure: { name: 'owner', generation: claim.generation } })
      return claim
    }
    // A cluster that was replaced completes its own generation too, since the claim of its successor may be void.
    const survey = await surveyGeneration(store, generation, scope)
    if (!(await isOtherHistory(parts, survey))) return { kind: 'granted', generation, survey }
    return { kind: 'refused', reason: `${store.url} has another history of this cluster than its log` }
  }

  /** Without its record, a generation cannot begin with the data of its parent. */
  async #hasRecord({ number, cluster }: Generation): Promise<boolean> {
    const record = await unlessCorrupt(readGeneration(this.#parts.store, number))
    // A corrupt record cannot be written again.
    return record === undefined || record?.cluster === cluster
  }
}

export function isSoleVoter({ node }: NodeRuntime): boolean {
  const { self, role, membership } = node.raft.status
  return role === 'leader' && isOnlyVoter(membership, self)
}
