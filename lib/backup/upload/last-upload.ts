// The upload of a node that stops, or whose cluster may have ended. It uploads what it has, whatever its role: its disk
// may be gone afterwards.
import { sleep } from '../../base/process/sleep.ts'
import { errorText } from '../../base/usage-error.ts'
import type { NodeRuntime } from '../../node/run/node-runtime.ts'
import { isOnlyVoter } from '../../raft/membership.ts'
import type { Index } from '../../raft/types.ts'
import { endMark, setMark } from '../lease/directory-marks.ts'
import { type Generation, readGeneration, unlessCorrupt } from '../objects/lineage.ts'
import { claimBackup, type GenerationClaim } from './generation-claim.ts'
import { contradicts, GenerationWriter, surveyGeneration } from './generation-writer.ts'
import { replicatedIndex, type UploadParts } from './leader-uploads.ts'

export interface LastUploadParts extends UploadParts {
  /** Resolves when the leader's full backup is no longer in progress. */
  readonly fullBackup: () => Promise<unknown>
  /** Aborts when the time for the stop is over. */
  readonly signal: AbortSignal
}

/** One node's last upload, which can be repeated. */
export class LastUpload {
  /** The latest writer. */
  writer: GenerationWriter | null = null
  /** Every write of this node is in the backup for good, so a later fault loses nothing. */
  isKept = false
  readonly #parts: LastUploadParts
  readonly #runtime: NodeRuntime
  /** The index of the newest full backup that the head or a listing has shown. */
  #stateIndex: Index = 0

  constructor(parts: LastUploadParts, runtime: NodeRuntime) {
    this.#parts = parts
    this.#runtime = runtime
  }

  /**
   * Uploads the log. Resolves with null if the node has nothing to upload, or if its cluster may not write.
   * @param isInHurry - Trusts the head. Otherwise it lists the objects, and replaces those that are lost.
   */
  async send(isInHurry = true): Promise<GenerationWriter | null> {
    const { times, wallTime, sampleClock, fullBackup } = this.#parts
    const runtime = this.#runtime
    if (this.#end === 0) return null
    let writer = await this.#open(isInHurry)
    if (writer !== null && (this.#lacksState(writer) || writer.restorable!.index < this.#end)) this.isKept = false
    if (writer !== null && (this.#lacksState(writer) || writer.needsState)) {
      if (runtime.node.applied === 0) return null
      await fullBackup()
      // A survey in a hurry trusts the head, which does not name a new full backup yet.
      writer = await this.#open(false)
      if (writer !== null && (this.#lacksState(writer) || writer.needsState)) {
        await writer.sendState()
        writer = await this.#open(false)
      }
    }
    if (writer === null) return null
    const end = this.#end
    sampleClock(runtime, end)
    await writer.sendLog(end, times, this.#isWholeCluster(end) ? wallTime() : 0)
    if ((writer.restorable?.index ?? 0) < end) throw new Error('the log no longer continues the backup')
    return writer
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
    const { writer, tenure } = await this.#persist(async () => {
      const writer = await this.send()
      if (writer === null) return { writer, tenure: heads.lease!.tenure }
      const { index } = writer.restorable!
      if (index < (isSoleVoter(runtime) ? runtime.log.tail.index : this.#end)) return null
      return { writer, tenure: await heads.confirm(runtime) }
    })
    if (tenure.name === 'replaced') throw new Error(`cluster ${tenure.successor} has taken the backup over`)
    this.isKept = true
    if (writer === null || !isSoleVoter(runtime)) return
    // Objects may have been removed since the leader's last check, and nobody can replace them after this node. The
    // listing can be long, so it comes after the upload.
    const checked = await this.#persist(() => this.send(false))
    this.isKept = true
    // The next cluster begins as soon as the closed head arrives, so this node must not serve again after a crash.
    await setMark(runtime.directory, endMark(writer.generation.cluster))
    await heads.end()
    await this.#persist(() => checked.sendHead('closed').then(() => true))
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
      await sleep(env, pace.uploadMs / 4, signal)
    }
  }

  /** An ephemeral leader may have acknowledged more in an earlier run than its lease has let it commit in this one. */
  get #end(): Index {
    return this.#parts.heads.lease === null ? this.#runtime.node.applied : replicatedIndex(this.#runtime)
  }

  /** Whatever has removed the newest full backup may also have removed what a restore would begin with instead. */
  #lacksState({ restorable }: GenerationWriter): boolean {
    return restorable === null || restorable.stateIndex < this.#stateIndex
  }

  /** Only a sole voter knows that the whole cluster stops, and that it has every write. */
  #isWholeCluster(index: Index): boolean {
    return isSoleVoter(this.#runtime) && index === this.#runtime.log.tail.index
  }

  /** Null if the cluster may not write. */
  async #open(isInHurry: boolean): Promise<GenerationWriter | null> {
    const claim = await this.#claim(isInHurry)
    if (claim.kind === 'refused' && this.#parts.heads.lease === null) return null
    if (claim.kind !== 'granted') throw new Error(claim.reason)
    this.writer = new GenerationWriter(this.#parts, this.#runtime, claim.generation)
    this.writer.adopt(claim.survey)
    this.#stateIndex = Math.max(this.#stateIndex, claim.survey.end?.stateIndex ?? 0)
    return this.writer
  }

  async #claim(isInHurry: boolean): Promise<GenerationClaim> {
    const { store, heads } = this.#parts
    const runtime = this.#runtime
    const tenure = heads.lease === null ? null : await heads.findTenure(runtime)
    const limit = (): Index => (isSoleVoter(runtime) ? runtime.log.tail.index : Number.POSITIVE_INFINITY)
    const claimAnew = (): Promise<GenerationClaim> =>
      claimBackup({ ...this.#parts, runtime, commitLimit: () => Promise.resolve(limit()), isInHurry })
    if (tenure === null || !('generation' in tenure)) return claimAnew()
    const { generation } = tenure
    if (!isInHurry && tenure.name === 'owner' && !(await this.#hasRecord(generation))) {
      this.isKept = false
      const claim = await claimAnew()
      if (claim.kind === 'granted')
        heads.note({ kind: 'found', tenure: { name: 'owner', generation: claim.generation } })
      return claim
    }
    // A cluster that was replaced completes its own generation too, since the claim of its successor may be void.
    const survey = await surveyGeneration(store, generation, isInHurry)
    if (!(await contradicts(runtime, survey)) && (survey.end?.index ?? 0) <= limit())
      return { kind: 'granted', generation, survey }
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
