// Writes one generation of a continuous backup from one node: objects of the log, full backups, and the head.
//
// It continues only what it has seen in the store and compared with its own log, and it calls nothing restorable that
// does not follow a complete full backup, or what an ephemeral cluster began with, without a gap. The log never waits
// for it: where the log no longer has the next blocks, a new full backup bridges the gap.
import { concatBytes } from '../../base/bytes.ts'
import type { Env } from '../../base/env.ts'
import { toPromise } from '../../base/process/to-promise.ts'
import { AppliedLogReader } from '../../node/apply/applied-log-reader.ts'
import type { NodeRuntime } from '../../node/run/node-runtime.ts'
import type { ServerMachine } from '../../node/server-machine.ts'
import { clusterTimeOf } from '../../protocol/block.ts'
import { type Block, type ChainedLogId, type Index, lastIndexOf } from '../../raft/types.ts'
import { readLogId } from '../../storage/log/log.ts'
import { freezeBackup, type OpenBackup } from '../full/create-backup.ts'
import { chainsDiffer } from '../objects/catalog.ts'
import { type Generation, type Restorable, writeBackupHead } from '../objects/lineage.ts'
import { type LogObject, logName, type ObjectPosition, partName, stateDirectory } from '../objects/object-names.ts'
import { fingerprintsOf, type PeerSecrets } from '../objects/secret-fingerprints.ts'
import type { BackupPace } from '../pace.ts'
import type { ObjectStore } from '../stores/object-store.ts'
import type { RecordTimes } from './record-times.ts'
import { earliestTimeOf, type Survey } from './survey.ts'

export interface GenerationWriterParts {
  readonly env: Env
  readonly store: ObjectStore
  readonly pace: BackupPace
  readonly options: PeerSecrets & { readonly ephemeral?: boolean }
  readonly machine: () => Pick<ServerMachine, 'revision'> | null
  /** Milliseconds since 1970. */
  readonly wallTime: () => number
  /** A full backup is complete in the store. */
  readonly completed: () => void
}

const logObjectBytes = 4_194_304
/** Uploads every 2 s give this many objects in a day. Uploads that commits wait for give them much sooner. */
const logObjectsMax = 43_200

const ephemeralLogObjectsMin = 1_000
/** The full backups of an ephemeral cluster add at most this much to the store for each object of the log. */
const stateBytesPerLogObject = 16_384

/**
 * How much log may follow a full backup of `stateBytes` before the next one is due. A restore reads all that log, and
 * an ephemeral cluster may be down for a restore in each deploy, so it allows less.
 */
export function logLimitsAfter(
  stateBytes: number,
  { logBytesMin }: BackupPace,
  isEphemeral: boolean
): { readonly bytes: number; readonly objects: number } {
  if (!isEphemeral) return { bytes: Math.max(logBytesMin, stateBytes), objects: logObjectsMax }
  const objects = Math.max(ephemeralLogObjectsMin, Math.ceil(stateBytes / stateBytesPerLogObject))
  return { bytes: Math.max(logBytesMin / 4, stateBytes), objects: Math.min(objects, logObjectsMax) }
}

/** Whether the log of this node has another history than the backup, as far as it has applied its records. */
export async function contradicts(runtime: NodeRuntime, { positions }: Survey): Promise<boolean> {
  for (const { index, chain } of positions) {
    if (chain === null || index > runtime.node.applied) continue
    const own = await chainAt(runtime, index)
    if (index >= runtime.log.base.index && (own === null || chainsDiffer(own, chain))) return true
  }
  return false
}

/** Null unless a block of the log ends at `index`. */
export async function chainAt({ log }: NodeRuntime, index: Index): Promise<number | null> {
  return (await toPromise<ChainedLogId | null>(done => readLogId(log, index, done)))?.chain ?? null
}

/** The uploads of one node into one generation. */
export class GenerationWriter {
  readonly generation: Generation
  readonly runtime: NodeRuntime
  /** Null while nothing can be restored. */
  restorable: Restorable | null = null
  readonly #parts: GenerationWriterParts
  readonly #log: AppliedLogReader
  /** The next upload continues here; null until a full backup has begun. It is ahead of `restorable` during a gap. */
  #sent: ObjectPosition | null = null
  #promised: Index = 0
  #state: Survey['state'] = null
  #logBytes = 0
  #logObjects = 0
  #isSendingState = false
  #isClosed = false

  constructor(parts: GenerationWriterParts, runtime: NodeRuntime, generation: Generation) {
    this.#parts = parts
    this.runtime = runtime
    this.generation = generation
    this.#log = new AppliedLogReader(runtime.log, parts.env)
  }

  /** Ends the uploads in progress at their next object. */
  close(): void {
    this.#isClosed = true
  }

  /** Continues at the end of what the store has, so that objects that were lost are written again. */
  adopt(survey: Survey): void {
    const { promised, end, state } = survey
    this.restorable = end
    this.#promised = Math.max(this.#promised, promised)
    if (state?.time !== this.#state?.time) this.#logBytes = this.#logObjects = 0
    this.#state = state
    this.countLog(survey)
    const canContinue = end !== null && end.index >= this.#log.base
    if (canContinue || !this.#isSendingState) this.#sent = canContinue ? end : null
  }

  /** Learns how much log follows the full backup. A quick survey sees only a part, and a slow one may be outdated. */
  countLog({ state, logBytes, objects }: Survey): void {
    if (state?.time !== this.#state?.time) return
    this.#logBytes = Math.max(this.#logBytes, logBytes)
    this.#logObjects = Math.max(this.#logObjects, objects)
  }

  /** The log cannot continue the backup. */
  get needsState(): boolean {
    return this.#sent === null || this.#sent.index < this.#log.base
  }

  get isStateDue(): boolean {
    const { pace, options, wallTime } = this.#parts
    if (this.needsState || this.#state === null) return true
    const { time, bytes } = this.#state
    // A full backup in the first layout is replaced, so that the checks need not list that layout any more.
    if (bytes === 0) return true
    const limits = logLimitsAfter(bytes, pace, options.ephemeral === true)
    return this.#logObjects > limits.objects || this.#logBytes > limits.bytes || wallTime() - time > pace.stateMsMax
  }

  /**
   * Uploads the records up to `applied`; later ones wait, so that a busy cluster does not write many small objects.
   * `time`: every write that was acknowledged before it is among these records; 0 if that is unknown.
   */
  async sendLog(applied: Index, times: RecordTimes, time: number): Promise<void> {
    const { store } = this.#parts
    while (this.#sent !== null && this.#sent.index < applied && !this.#isClosed) {
      const sent = this.#sent
      const found = await toPromise<readonly Block[] | null>(done =>
        this.#log.read(sent.index + 1, logObjectBytes, done)
      )
      if (found === null) return
      const object = cutObject(
        found.filter(block => lastIndexOf(block) <= applied),
        times,
        sent
      )
      if (object === null) return
      const { bytes, ...facts } = object
      await store.put(logName(this.generation, { ...facts, bytes: bytes.length }), bytes)
      this.#logBytes += bytes.length
      this.#logObjects++
      const end = { index: facts.index, chain: facts.chain, time: Math.max(sent.time, earliestTimeOf(facts)) }
      if (this.restorable?.index === sent.index) this.restorable = { ...this.restorable, ...end }
      if (this.#sent === sent) this.#sent = end
    }
    if (this.restorable !== null && this.restorable.index >= applied)
      this.restorable = { ...this.restorable, time: Math.max(time, this.restorable.time) }
  }

  /**
   * Uploads a full backup while the log upload continues, and resolves with its position. The backup counts once a
   * survey has found it.
   */
  async sendState(): Promise<Restorable> {
    const { env, machine, completed, wallTime } = this.#parts
    const backup = await freezeBackup(env, this.runtime, completed)
    this.#isSendingState = true
    try {
      const { index } = backup.last
      // Time and revision are read after the state is frozen, so that it contains nothing later.
      const end = { index, chain: await chainAt(this.runtime, index), time: 0 }
      const state = { ...end, time: wallTime(), revision: machine()?.revision() ?? 0, bytes: backup.size }
      if (this.needsState) this.#sent = end
      await this.#sendParts(backup, stateDirectory(this.generation, state, env.random(0x1_0000_0000)))
      return { ...end, stateIndex: index }
    } finally {
      this.#isSendingState = false
      backup.close()
    }
  }

  async #sendParts(backup: OpenBackup, directory: string): Promise<void> {
    const { store, pace } = this.#parts
    const names: string[] = []
    let pieces: Uint8Array[] = []
    let [length, left] = [0, backup.size]
    try {
      for await (const piece of backup.pieces()) {
        if (this.#isClosed) throw new Error('this node no longer writes the backup')
        pieces.push(piece)
        length += piece.length
        left -= piece.length
        if (length < pace.partBytes && left > 0) continue
        names.push(directory + partName(names.length, left === 0))
        await store.put(names.at(-1)!, concatBytes(pieces))
        pieces = []
        length = 0
      }
    } catch (error) {
      // The parts may be what fills the store. But a last part whose answer was lost has completed the backup.
      if (left > 0) for (const name of names) await store.remove(name)
      throw error
    }
  }

  /** Writes the sign of life, and returns what it reports as restorable. A lease rests on a `renewal`. */
  async sendHead(kind: 'open' | 'renewal' | 'closed'): Promise<Restorable | null> {
    const { store, env, machine, options } = this.#parts
    const { restorable, generation } = this
    this.#promised = Math.max(this.#promised, restorable?.index ?? 0)
    const revision = Math.max(generation.revision, machine()?.revision() ?? 0)
    const secrets = fingerprintsOf(options, generation.cluster)
    const head = {
      nonce: newNonce(env),
      isClosed: kind === 'closed',
      revision,
      promised: this.#promised,
      restorable,
      secrets
    }
    await writeBackupHead(store, generation, head, kind === 'renewal')
    return restorable
  }
}

/** The nonce of a head. It is never 0, which marks a void claim. */
export function newNonce(env: Pick<Env, 'random'>): number {
  return 1 + env.random(0xffff_ffff)
}

interface PendingLog extends Omit<LogObject, 'name' | 'bytes'> {
  readonly bytes: Uint8Array
}

/** The next object: the first of the blocks whose times are calculated alike. Null if there is none. */
function cutObject(blocks: readonly Block[], times: RecordTimes, previous: ObjectPosition): PendingLog | null {
  const [first] = blocks
  const clock = first === undefined ? null : times.timeOf(first)
  if (first === undefined || clock === null) return null
  const count = blocks.findIndex(block => {
    const other = times.timeOf(block)
    return other?.offset !== clock.offset || other.slackMs !== clock.slackMs
  })
  const taken = count === -1 ? blocks : blocks.slice(0, count)
  const last = taken.at(-1)!
  return {
    first: first.first,
    index: lastIndexOf(last),
    time: Math.ceil(clock.offset + clusterTimeOf(last)),
    slackMs: clock.slackMs ?? Math.max(0, clock.offset + clusterTimeOf(first) - previous.time),
    previousChain: first.previousChain,
    chain: last.chain,
    bytes: concatBytes(taken.map(block => block.bytes))
  }
}
