// Stores the persistent node metadata: writes changes to the two slots in turn, so that one of them is always valid.
import { assert } from '../../../base/assert.ts'
import { type Cancel, type Done, type Env, failCallback } from '../../../base/env.ts'
import type { StrettoError } from '../../../base/errors/errors.ts'
import { type MachineMark, machineMismatch, markOf } from '../../../base/machine-mark.ts'
import {
  type ChainedLogId,
  type HardState,
  type MemberStart,
  type NodeId,
  type PeerStart,
  unknownLogId
} from '../../../raft/types.ts'
import { LogFailure, OpenError, toOpenError, writeError } from '../errors.ts'
import {
  type Metadata,
  type MetadataSlots,
  peerStartsMax,
  readMetadata,
  slotBytesMax,
  startIdsMax,
  writeAcknowledged,
  writeMetadata
} from './format.ts'

/** Delay before a new acknowledged log id is written; with a slow disk too it is then durable within 50 ms. */
const acknowledgedSyncMs = 30

const what = 'the metadata of this node'

/** Fields to change in one durable update. */
interface MetadataUpdate {
  readonly incarnation?: string
  readonly clusterId?: string | null
  readonly hardState?: HardState
  readonly acknowledged?: ChainedLogId
  readonly bootNumber?: number
  readonly startIds?: readonly number[]
  readonly peerStarts?: readonly PeerStart[]
}

/** The start after which an outdated directory continues, when the member has moved on in a clone of it. */
interface StoredSuccession extends MemberStart {
  /** The member has acknowledged nothing above this log id. */
  readonly acknowledged: ChainedLogId
}

interface StartingNode extends MachineMark {
  readonly id: NodeId
  /** Used only for new metadata. */
  readonly incarnation: string
  /** The lease that this run promises to leaders; default 0. */
  readonly leaseMs?: number
}

/**
 * Reads the metadata of a node, or creates it if none was ever written, increments the boot number and draws a start
 * id. All this is durable when `done` is called. Errors: OpenError `amnesia`, `foreign-id`, `newer-format`, `io`.
 */
export function openMetadata(slots: MetadataSlots, env: Env, identity: StartingNode, done: Done<MetadataStore>): void {
  slots.read((error, pair) => {
    if (error) return failCallback(done, toOpenError(what, error))
    const start = choose(pair, identity, 1 + env.random(0xffff_ffff))
    if (start instanceof OpenError) return slots.close(() => failCallback(done, start))
    const store = new MetadataStore(slots, env, start)
    store.save({}, error => {
      if (error) store.close(() => failCallback(done, toOpenError(what, error)))
      else done(null, store)
    })
  })
}

interface Start {
  readonly metadata: Metadata
  readonly sequence: number
  /** The slot to write first: not the one that the metadata was read from. */
  readonly slot: 0 | 1
}

function choose(
  pair: readonly [Uint8Array | null, Uint8Array | null],
  node: StartingNode,
  startId: number
): Start | OpenError {
  const { id, incarnation, leaseMs = 0 } = node
  const first = pair[0] === null ? null : readMetadata(pair[0])
  const second = pair[1] === null ? null : readMetadata(pair[1])
  if (first === 'newer' || second === 'newer') {
    return new OpenError('newer-format', `${what} was written by a newer version of stretto`)
  }
  const chosen = second !== null && (first === null || second.sequence > first.sequence) ? second : first
  if (chosen === null) {
    // Creation ends with both slots written. If one never was, creation was interrupted and nothing was acknowledged.
    if (pair[0] !== null && pair[1] !== null) {
      return new OpenError(
        'amnesia',
        `${what} cannot be read: it may return only as a new member (members replace); if it was the sole voter, run stretto recover`
      )
    }
    const hardState = { term: 0, vote: null }
    const metadata = {
      id,
      incarnation,
      clusterId: null,
      bootNumber: 1,
      hardState,
      acknowledged: { index: 0, term: 0, chain: 0 },
      startIds: [startId],
      peerStarts: [],
      leaseMs,
      ...markOf(node)
    }
    return { metadata, sequence: 0, slot: 0 }
  }
  const { metadata, sequence } = chosen
  const mismatch =
    metadata.clusterId === null ? null : machineMismatch('the data directory', metadata, 'this node', node)
  if (mismatch !== null)
    return new OpenError(
      'foreign-cluster',
      `${mismatch}: start the node with that machine, or choose another directory`
    )
  // A node that waits for its cluster may get another id with another address.
  if (metadata.id !== id && metadata.clusterId !== null) {
    return new OpenError('foreign-id', `the data directory belongs to node ${metadata.id}, not to ${id}`)
  }
  const startIds = [startId, ...metadata.startIds].slice(0, startIdsMax)
  // Never lowered: a promise of the last run may still bind this one, and the next ones if they are short.
  const bound = { leaseMs: Math.max(leaseMs, metadata.leaseMs) }
  const started = { ...metadata, ...bound, ...markOf(node), id, bootNumber: metadata.bootNumber + 1, startIds }
  return { metadata: started, sequence, slot: chosen === first ? 1 : 0 }
}

/** One instance for each run of a node. After the first write error, all pending and later calls get that error. */
export class MetadataStore {
  readonly #slots: MetadataSlots
  readonly #env: Env
  /** The bytes last written; only `save` changes more of them than the acknowledged log id. */
  readonly #slot = new Uint8Array(slotBytesMax)
  #metadata: Metadata
  #sequence: number
  /**
   * The slot to write next. It alternates with each write: the last synced slot stays unchanged until the other one is
   * synced, or a power failure could corrupt both.
   */
  #target: 0 | 1
  #saves: Done[] = []
  /** Saves that are in only one of the slots. */
  #halfSaved: Done[] = []
  /** A write is due although no `save` is waiting. */
  #due = false
  #timer: Cancel | null = null
  #writing = false
  #closing: Done | null = null
  #closed = false
  #isOutdated = false
  readonly #failure: LogFailure

  constructor(slots: MetadataSlots, env: Env, start: Start) {
    this.#slots = slots
    this.#env = env
    this.#failure = new LogFailure(env)
    this.#metadata = start.metadata
    this.#sequence = start.sequence
    this.#target = start.slot
  }

  /** The current metadata, durable or not. */
  get metadata(): Metadata {
    return this.#metadata
  }

  /** Changes the metadata. `done` is called once both slots have it, so that corruption to one restores no old vote. */
  save(change: MetadataUpdate, done: Done): void {
    if (this.#refused(done)) return
    this.#metadata = { ...this.#metadata, ...change, ...(this.#isOutdated && this.#keptAcknowledged) }
    this.#saves.push(done)
    this.#pump()
  }

  get #keptAcknowledged(): Pick<Metadata, 'acknowledged'> {
    return { acknowledged: this.#metadata.acknowledged }
  }

  /**
   * Records that this directory is missing what the member has acknowledged in a clone of it. The next run trusts its
   * log only after a leader has brought it up to date; until then, the acknowledged log id proves the loss.
   * `succession` is the start of the clone after which this directory continues.
   */
  saveOutdated(succession: StoredSuccession | null, done: Done): void {
    const { bootNumber, startIds } = this.#metadata
    if (succession === null) this.save({ acknowledged: unknownLogId }, done)
    else {
      const { boot, startId, acknowledged } = succession
      // The position of a start id in the list gives its boot number.
      const later = startIds.slice(0, Math.max(0, bootNumber - boot))
      this.save({ acknowledged, bootNumber: Math.max(bootNumber, boot), startIds: [...later, startId] }, done)
    }
    this.#isOutdated = true
  }

  /**
   * Records that this directory is a clone of one that is in use. It forgets the ids of the earlier starts, which both
   * share, so that no peer mistakes its next start for a successor of the original.
   */
  saveCloned(done: Done): void {
    const unknownId = 1 + this.#env.random(0xffff_ffff)
    const startIds = this.#metadata.startIds.map((id, position) => (position === 0 ? id : unknownId))
    this.save({ acknowledged: unknownLogId, startIds }, done)
    this.#isOutdated = true
  }

  /**
   * Remembers the last start of a peer. There is room for only a few, so those of the incarnations in
   * `voters` are kept first.
   */
  savePeerStart(start: PeerStart, voters: readonly string[] = []): void {
    const others = this.#metadata.peerStarts.filter(({ incarnation }) => incarnation !== start.incarnation)
    const rank = ({ incarnation }: PeerStart): number => (voters.includes(incarnation) ? 0 : 1)
    const peerStarts = [start, ...others].toSorted((a, b) => rank(a) - rank(b)).slice(0, peerStartsMax)
    this.save({ peerStarts }, () => {})
  }

  /** Sets the last acknowledged log id, which is durable in the log; the slots have it within 50 ms. */
  recordAcknowledged(acknowledged: ChainedLogId): void {
    if (this.#failure.error !== null || this.#closing !== null || this.#isOutdated) return
    const now = this.#metadata.acknowledged
    if (now.index === acknowledged.index && now.term === acknowledged.term && now.chain === acknowledged.chain) return
    this.#metadata = { ...this.#metadata, acknowledged }
    this.#arm()
  }

  /** `failed` is called once with the first write error, even if no `save` is waiting. */
  onFailure(failed: (error: StrettoError) => void): void {
    this.#failure.onFailure(failed)
  }

  /** Writes pending changes and closes the slots. */
  close(done: Done): void {
    assert(this.#closing === null, 'the metadata store is closed once')
    this.#closing = done
    if (this.#timer !== null) this.#due = true
    this.#pump()
  }

  #refused(done: Done): boolean {
    return this.#failure.refuses(done, this.#closing !== null)
  }

  #pump(): void {
    if (this.#writing) return
    if (this.#failure.error !== null || (this.#saves.length + this.#halfSaved.length === 0 && !this.#due)) {
      if (this.#closing !== null && !this.#closed) this.#end(this.#closing)
      return
    }
    this.#disarm()
    const saves = this.#saves
    const halfSaved = this.#halfSaved
    this.#saves = []
    this.#halfSaved = []
    this.#writing = true
    this.#sequence++
    if (saves.length + halfSaved.length > 0) writeMetadata(this.#slot, this.#metadata, this.#sequence)
    else writeAcknowledged(this.#slot, this.#metadata.acknowledged, this.#sequence)
    this.#slots.write(this.#target, this.#slot, error => {
      this.#writing = false
      if (error) return this.#fail(error, [...halfSaved, ...saves])
      this.#target = this.#target === 0 ? 1 : 0
      this.#halfSaved = saves
      for (const done of halfSaved) done(null)
      this.#pump()
    })
  }

  #arm(): void {
    if (this.#timer !== null) return
    this.#timer = this.#env.after(acknowledgedSyncMs, () => {
      this.#timer = null
      this.#due = true
      this.#pump()
    })
  }

  #disarm(): void {
    this.#timer?.()
    this.#timer = null
    this.#due = false
  }

  #fail(error: Error, saves: readonly Done[]): void {
    this.#disarm()
    const fault = writeError(what, error)
    this.#failure.set(fault)
    const waiting = [...saves, ...this.#saves]
    this.#saves = []
    for (const done of waiting) done(fault)
    this.#failure.report()
    this.#pump()
  }

  #end(done: Done): void {
    this.#closed = true
    this.#disarm()
    this.#slots.close(error => done(error))
  }
}
