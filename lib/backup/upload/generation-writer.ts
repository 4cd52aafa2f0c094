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
import { chainsDiffer, followLog, listLogs, listStates, readLogObject } from '../objects/catalog.ts'
import { type Generation, type Restorable, readBackupHead, writeBackupHead } from '../objects/lineage.ts'
import { type LogObject, logName, type ObjectPosition, partName, stateDirectory } from '../objects/object-names.ts'
import { fingerprintsOf, type PeerSecrets } from '../objects/secret-fingerprints.ts'
import type { BackupPace } from '../pace.ts'
import { baseOf } from '../restore/restore-plan.ts'
import type { ObjectStore } from '../stores/object-store.ts'
import type { RecordTimes } from './record-times.ts'

export interface GenerationWriterParts {
  readonly env: Env
  readonly store: ObjectStore
  readonly pace: BackupPace
  readonly options: PeerSecrets
  readonly machine: () => Pick<ServerMachine, 'revision'> | null
  /** Milliseconds since 1970. */
  readonly wallTime: () => number
  /** A full backup is complete in the store. */
  readonly completed: () => void
}

/** What a listing of the generation has shown. */
export interface Survey {
  /** The highest index that was ever reported as restorable. */
  readonly promised: Index
  /** The end of what can be restored; null if nothing can. */
  readonly end: Restorable | null
  readonly state: { readonly time: number; readonly bytes: number } | null
  /** Size and number of the objects after the full backup. */
  readonly logBytes: number
  readonly objects: number
  /** Positions that the log of the owner has had. */
  readonly positions: readonly ObjectPosition[]
}

const logObjectBytes = 4_194_304
/** Uploads every 2 s give this many objects in a day. Uploads that commits wait for give them much sooner. */
const logObjectsMax = 43_200

/** @param quickly - Trusts the head, and lists only the log after it. */
export async function surveyGeneration(store: ObjectStore, generation: Generation, quickly: boolean): Promise<Survey> {
  const head = await readBackupHead(store, generation)
  const reported = head?.restorable ?? null
  const trusted = quickly ? reported : null
  const states = trusted === null ? await listStates(store, generation, reported?.stateIndex) : []
  const isStateLost = states.length === 0 && reported !== null && trusted === null
  const state = (isStateLost ? await listStates(store, generation) : states).at(-1) ?? null
  const base = state ?? baseOf(generation)
  const start = trusted ?? (base && { ...base, stateIndex: base.index })
  // The first layout is expensive to list, and only its own full backups, which have no chain value, depend on it.
  const source = start?.chain === null ? generation : { ...generation, hasFirstLayout: false }
  const listed = start === null ? [] : await listLogs(store, source, start.index)
  const logs = start === null ? [] : followLog(listed, start)
  const last = logs.at(-1)
  // Names in the first layout have no chain value.
  const chain =
    last?.chain === null ? (await readLogObject(store, last)).at(-1)!.chain : ((last ?? start)?.chain ?? null)
  const index = (last ?? start)?.index ?? 0
  const time = Math.max(earliestTimeOf(last), reported !== null && reported.index <= index ? reported.time : 0)
  const end = start && { index, chain, time, stateIndex: start.stateIndex }
  return {
    promised: head?.promised ?? 0,
    end,
    state,
    logBytes: logs.reduce((sum, { bytes }) => sum + bytes, 0),
    objects: listed.length,
    positions: [reported, state, end, listed.at(-1)].filter(position => position != null)
  }
}

/** Every write that was acknowledged before this time is in the object, or before it. */
function earliestTimeOf(log: Pick<LogObject, 'time' | 'slackMs'> | undefined): number {
  return log === undefined ? 0 : Math.max(0, Math.floor(log.time - log.slackMs))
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
async function chainAt({ log }: NodeRuntime, index: Index): Promise<number | null> {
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
  adopt({ promised, end, state, logBytes, objects }: Survey): void {
    this.restorable = end
    this.#promised = Math.max(this.#promised, promised)
    this.#state = state
    this.#logBytes = logBytes
    this.#logObjects = objects
    const canContinue = end !== null && end.index >= this.#log.base
    if (canContinue || !this.#isSendingState) this.#sent = canContinue ? end : null
  }

  /** The log cannot continue the backup. */
  get needsState(): boolean {
    return this.#sent === null || this.#sent.index < this.#log.base
  }

  get isStateDue(): boolean {
    const { pace, wallTime } = this.#parts
    if (this.needsState || this.#state === null) return true
    const { time, bytes } = this.#state
    // A full backup in the first layout is replaced, so that the checks need not list that layout any more.
    if (bytes === 0 || this.#logObjects > logObjectsMax) return true
    return this.#logBytes > Math.max(pace.logBytesMin, bytes) || wallTime() - time > pace.stateMsMax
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

  /** Uploads a full backup while the log upload continues. The backup counts once a survey has found it. */
  async sendState(): Promise<void> {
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
