// etcd's Watch service: many watches on one stream.
import type { Env } from '../../base/env.ts'
import { hasCode, StrettoError } from '../../base/errors/errors.ts'
import { sleep } from '../../base/process/sleep.ts'
import { encodeBound } from '../../client/values/encoding.ts'
import type { Watch } from '../../client/watch/watch.ts'
import { type EtcdMethods, type Send, streaming } from '../endpoint.ts'
import { EtcdError, grpcCode, knownError, toEtcdError } from '../errors.ts'
import { headerOf, type NodeView } from '../node-view.ts'
import { type EtcdKeyRange, keyRangeOf } from '../store/key-range.ts'
import type { SharedEvents } from '../store/shared-events.ts'
import {
  type Event,
  eventType,
  type KeyValue,
  type WatchCreateRequest,
  type WatchResponse,
  watchCreateRequest,
  watchRequest,
  watchResponse
} from '../wire/messages.ts'
import { type ProgressingWatch, revisionOf, WatchProgress } from './watch-progress.ts'
import { firstWatchableRevision, type WatchResumption } from './watch-resumption.ts'

/**
 * How often a watch without events gets the revision that it has reached: often for callers that
 * request progress notices.
 */
const progressMs = { notified: 100, other: 500 } as const
/** Interval of these notices, as in etcd. */
const noticeMs = 600_000
/** Events that are gathered into one response before the watch waits for the connection. */
const gatheredEventsMax = 1_000
const gatheredBytesMax = 1_048_576
const holdMs = 10
/** The permission check delays a watch by no more than this, for example while the node starts. */
const rightMsMax = 1_000
/** The id in responses that belong to no watch. */
const noWatch = -1

const filterOf = { noPut: 0, noDelete: 1 } as const

/** What all watches of a node share, whichever user they belong to. */
export interface SharedByWatches {
  readonly latest: SharedEvents
  readonly resumption: WatchResumption
}

/** @param hasLogin - The user may have no permission to watch some keys. */
export function watchService(node: NodeView, shared: SharedByWatches, hasLogin = false): EtcdMethods {
  const nextTurn = sharedTurn(node.env)
  return {
    'Watch/Watch': streaming(watchRequest, watchResponse, async (requests, send, { signal }) => {
      const watches = new WatchStreams({ ...shared, node, hasLogin, nextTurn }, send, signal)
      const serve = async (): Promise<void> => {
        for await (const { create, cancel, progress } of requests) {
          if (create) watches.create(create)
          else if (cancel) watches.cancel(cancel.watchId ?? 0)
          else if (progress) watches.requestProgress()
        }
        // The end of the requests ends no watch.
        await watches.ended()
      }
      const removeListener = shared.resumption.onStop(() => watches.notifyAllAtRisk())
      await Promise.race([serve(), watches.failed]).finally(removeListener)
    })
  }
}

interface OpenWatch extends ProgressingWatch {
  readonly request: WatchCreateRequest
  watch: Watch<Uint8Array>
  /** The revision of the store when the watch began, if that was to begin earlier; else 0. */
  behindUntil: number
  /** The client knows that it has all events up to this revision, and would resume the watch after it. */
  resumesAfter: number
  /** Resolves when the watch has ended. */
  done: Promise<void>
}

interface WatchParts extends SharedByWatches {
  readonly node: NodeView
  readonly hasLogin: boolean
  readonly nextTurn: () => Promise<void>
}

/**
 * Returns a function whose promises all resolve together in the next turn. By then, all watches have the events that
 * arrived together, and their responses leave in one write for each connection.
 */
function sharedTurn(env: Env): () => Promise<void> {
  let next: Promise<void> | null = null
  return () => {
    next ??= new Promise(resolve => {
      env.defer(() => {
        next = null
        resolve()
      })
    })
    return next
  }
}

class WatchStreams {
  readonly #node: NodeView
  readonly #parts: WatchParts
  readonly #send: Send<WatchResponse>
  readonly #signal: AbortSignal
  readonly #open = new Map<number, OpenWatch>()
  readonly #progress: WatchProgress
  #nextId = 0
  /** Resolves when the last request has been answered: clients count on the order. */
  #answered: Promise<void> = Promise.resolve()
  #hasFailed = false
  #fail: (error: EtcdError) => void = () => {}
  /** Rejects when the call has to end because the store is lost. */
  readonly failed = new Promise<never>((_, reject) => {
    this.#fail = reject
  })

  constructor(parts: WatchParts, send: Send<WatchResponse>, signal: AbortSignal) {
    this.#node = parts.node
    this.#parts = parts
    this.#send = send
    this.#signal = signal
    this.#progress = new WatchProgress(parts.node, this.#open, revision => {
      void this.#respond(revision, { watchId: noWatch })
    })
  }

  create(partial: Partial<WatchCreateRequest>): void {
    const request = { ...watchCreateRequest.empty(), ...partial }
    // Copies: the keys are parts of a chunk of the connection, which would stay in memory as long as the watch.
    const [key, rangeEnd] = [new Uint8Array(request.key), new Uint8Array(request.rangeEnd)]
    this.#answered = this.#begin({ ...request, key, rangeEnd }, this.#answered)
  }

  /** Cancels a watch and frees its id immediately. An unknown id is ignored. */
  cancel(id: number): void {
    const entry = this.#open.get(id)
    if (entry === undefined) return
    this.#open.delete(id)
    this.#answered = this.#answered.then(() => {
      void entry.watch.return?.()
      return entry.done
    })
  }

  /** Answers once all watches have sent everything up to the current revision. */
  requestProgress(): void {
    void this.#answered.then(() => this.#progress.request())
  }

  /** Sends a progress notification to each watch that needs one to resume at another node. */
  notifyAllAtRisk(): void {
    for (const entry of this.#open.values()) if (this.#isAtRisk(entry)) void this.#notify(entry, entry.level)
  }

  async ended(): Promise<void> {
    await this.#answered
    while (this.#open.size > 0) await Promise.all([...this.#open.values()].map(({ done }) => done))
  }

  /** Starts a watch immediately, and answers after the requests before it. */
  async #begin(request: WatchCreateRequest, answered: Promise<void>): Promise<void> {
    const { startRevision } = request
    let entry: OpenWatch | null = null
    try {
      entry = this.#add(request)
      const [from] = await Promise.all([
        entry.watch.ready(),
        startRevision > 0 && this.#parts.hasLogin && this.#checkRight(request)
      ])
      await answered
      // If the client of a new watch loses the connection, it resumes after this revision.
      entry.resumesAfter = from
      await this.#respond(startRevision === 0 ? from : this.#progress.revision, { watchId: entry.id, created: true })
      if (startRevision > 0) entry.behindUntil = this.#progress.revision
      // A watch that is to begin later has not reached anything yet.
      if (from <= this.#progress.revision) this.#progress.reach(entry, from)
      entry.done = this.#run(entry)
    } catch (error) {
      this.#failIfLost(error)
      if (entry !== null) this.#end(entry)
      this.#progress.answer()
      await answered
      const cancelReason = toEtcdError(error).message
      await this.#respond(this.#progress.revision, { watchId: noWatch, created: true, canceled: true, cancelReason })
    }
  }

  /** @throws EtcdError, StrettoError */
  #add(request: WatchCreateRequest): OpenWatch {
    const { watchId, startRevision } = request
    if (this.#open.has(watchId) && watchId !== 0) throw refusal('duplicate watch ID provided on the WatchStream')
    // A watch that fails later would end all watches of the call.
    for (const bound of [request.key, request.rangeEnd]) encodeBound(bound)
    if (!Number.isSafeInteger(startRevision)) throw refusal('the start revision is too high')
    if (startRevision < 0) throw knownError('outOfRange', 'mvcc: required revision has been compacted')
    const watch = this.#start(request, startRevision)
    const id = watchId === 0 ? this.#freeId() : watchId
    const entry: OpenWatch = { id, request, watch, level: -1, behindUntil: 0, resumesAfter: 0, done: Promise.resolve() }
    this.#open.set(id, entry)
    this.#progress.added()
    return entry
  }

  /**
   * Rejects with PERMISSION_DENIED. A watch from an earlier revision is ready before the store has checked it, and
   * clients report the reason only where it comes with the first response.
   */
  async #checkRight({ key, rangeEnd }: WatchCreateRequest): Promise<void> {
    const bounds = boundsOf(watchedRange(key, rangeEnd))
    const terms = { limit: 1, keysOnly: true, consistency: 'stale', timeout: rightMsMax } as const
    try {
      await this.#node
        .db()
        .range({ ...bounds, ...terms })
        .next()
    } catch (error) {
      if (error instanceof StrettoError && error.code === 'PERMISSION_DENIED') throw error
    }
  }

  #freeId(): number {
    while (this.#open.has(this.#nextId)) this.#nextId++
    return this.#nextId++
  }

  #start({ key, rangeEnd, filters, prevKv, progressNotify }: WatchCreateRequest, from: number): Watch<Uint8Array> {
    const keys = watchedRange(key, rangeEnd)
    if ('isEmpty' in keys) throw refusal('watcher range is empty')
    return this.#node.db().watch({
      ...keys,
      ...(from > 0 && { fromRevision: from }),
      // With both filters nothing is left, which the store does not know.
      ...(filters.includes(filterOf.noPut) !== filters.includes(filterOf.noDelete) && {
        filter: [filters.includes(filterOf.noPut) ? 'delete' : 'put']
      }),
      previous: prevKv,
      lost: 'throw',
      progress: progressNotify ? progressMs.notified : progressMs.other,
      signal: this.#signal
    })
  }

  async #run(entry: OpenWatch): Promise<void> {
    const { startRevision } = entry.request
    const end: Partial<WatchResponse> = { watchId: entry.id, canceled: true }
    try {
      await this.#forward(entry).catch((error: unknown) => {
        const beginsAtCompaction = startRevision === this.#node.status().requestedCompaction
        if (!hasCode(error, 'COMPACTED') || !beginsAtCompaction || entry.level >= startRevision) throw error
        return this.#forwardFromCompacted(entry)
      })
    } catch (error) {
      this.#failIfLost(error)
      if (hasCode(error, 'COMPACTED'))
        Object.assign(end, { compactRevision: firstWatchableRevision(this.#node.status()) })
      else Object.assign(end, { cancelReason: toEtcdError(error).message })
    }
    this.#end(entry)
    if (!this.#signal.aborted) await this.#respond(this.#progress.revision, end)
    this.#progress.answer()
  }

  #end(entry: OpenWatch): void {
    void entry.watch.return?.()
    // After a cancellation, another watch may have the id.
    if (this.#open.get(entry.id) === entry) this.#open.delete(entry.id)
  }

  /**
   * Ends the call if the node has no store at present, or if the login has expired. Clients then log in and resume
   * their watches on a new call, but they give up a watch that is canceled, and all watches after the text "no leader".
   */
  #failIfLost(error: unknown): void {
    const { code } = toEtcdError(error)
    if (code !== grpcCode.unavailable && code !== grpcCode.unauthenticated) return
    this.#hasFailed = true
    this.#fail(knownError('unavailable', 'server stopped'))
  }

  /**
   * Serves a watch that starts at the compaction revision, which etcd allows. Watches of the store can start only after
   * that revision, so its own events come from the log of this node. They have no previous values, which are compacted.
   */
  async #forwardFromCompacted(entry: OpenWatch): Promise<void> {
    const { key, rangeEnd, filters, startRevision } = entry.request
    const bounds = boundsOf(watchedRange(key, rangeEnd))
    if ('isEmpty' in bounds) return
    const changes = await this.#node.compactedEvents(startRevision, bounds)
    // The client has cancelled the watch meanwhile.
    if (this.#open.get(entry.id) !== entry) return
    entry.watch = this.#start(entry.request, startRevision + 1)
    const events = changes.filter(
      ({ type }) => !filters.includes(type === eventType.put ? filterOf.noPut : filterOf.noDelete)
    )
    if (events.length > 0) await this.#sendEvents(entry, events, startRevision)
    await this.#forward(entry)
  }

  /** Sends the events of a watch. Revisions that have arrived together share a response. */
  async #forward(entry: OpenWatch): Promise<void> {
    const { watch, request } = entry
    const isSilent = request.filters.includes(filterOf.noPut) && request.filters.includes(filterOf.noDelete)
    let events: Partial<Event>[] = []
    let bytes = 0
    let sending: Promise<void> | null = null
    let sentAt = this.#node.env.now()
    const sendGathered = async (): Promise<void> => {
      await this.#parts.nextTurn()
      while (events.length > 0) {
        // Events arrive in order: before the first one that waits, all are sent.
        this.#progress.reach(entry, revisionOf(events[0]!) - 1)
        const gathered = this.#signal.aborted ? events : this.#progress.sendable(events)
        if (gathered.length === 0) {
          await sleep(this.#node.env, holdMs)
          continue
        }
        events = events.slice(gathered.length)
        if (events.length === 0) bytes = 0
        sentAt = this.#node.env.now()
        await this.#sendEvents(entry, gathered, revisionOf(gathered.at(-1)!))
      }
      sending = null
    }
    try {
      for await (const batch of watch) {
        if (batch.progress === true || isSilent) {
          // Never before the events that it covers.
          await sending
          this.#progress.reach(entry, batch.revision)
          const isDue = request.progressNotify && this.#node.env.now() - sentAt >= noticeMs
          if (!isDue && !this.#isAtRisk(entry)) continue
          sentAt = this.#node.env.now()
          await this.#notify(entry, batch.revision)
          continue
        }
        for (const change of batch.changes) {
          const event = this.#parts.latest.of(change)
          events.push(event)
          bytes += sizeOf(event)
        }
        sending ??= sendGathered()
        if (events.length >= gatheredEventsMax || bytes >= gatheredBytesMax) await sending
      }
    } finally {
      await sending
    }
  }

  /**
   * A notification must be beyond the last response. Clients would otherwise go back and get events twice, and older
   * ones resume at the revision of a notification, not after it.
   */
  #isAtRisk({ level, resumesAfter }: OpenWatch): boolean {
    return level > resumesAfter && this.#parts.resumption.isAtRisk(resumesAfter)
  }

  /** Tells one watch that it has all events up to `revision`. Some clients fail at a notification for all watches. */
  #notify(entry: OpenWatch, revision: number): Promise<void> {
    entry.resumesAfter = revision
    return this.#respond(revision, { watchId: entry.id })
  }

  /** @param reached - The revision of the last event. A client can ask to get long responses in parts. */
  async #sendEvents(entry: OpenWatch, events: readonly Partial<Event>[], reached: number): Promise<void> {
    // While a watch catches up, its header has the current revision.
    const revision = reached <= entry.behindUntil ? Math.max(reached, this.#progress.revision) : reached
    const parts = entry.request.fragment ? partsOf(events) : [events]
    entry.resumesAfter = reached
    // Send all parts together, because clients drop a response of another watch that comes between them.
    const sent = parts.map((part, at) => {
      return this.#respond(revision, { watchId: entry.id, events: part, fragment: at < parts.length - 1 })
    })
    await (sent.length === 1 ? sent[0] : Promise.all(sent))
    this.#progress.reach(entry, reached)
  }

  #respond(revision: number, response: Partial<WatchResponse>): Promise<void> {
    // Progress would cover events that the lost watches have not sent.
    if (this.#hasFailed) return Promise.resolve()
    this.#progress.responded(revision)
    return this.#send({ header: headerOf(this.#node, revision), ...response })
  }
}

/** Unlike a read, a watch may begin at the empty key. */
function watchedRange(key: Uint8Array, rangeEnd: Uint8Array): EtcdKeyRange {
  return keyRangeOf(key.length === 0 ? new Uint8Array(1) : key, rangeEnd)
}

/** Returns the keys as the bounds of a range, even for a single key. */
function boundsOf(keys: EtcdKeyRange): Exclude<EtcdKeyRange, { readonly key: Uint8Array }> {
  return 'key' in keys ? { from: keys.key, to: Buffer.concat([keys.key, new Uint8Array(1)]) } : keys
}

function refusal(text: string): EtcdError {
  return new EtcdError('invalidArgument', `mvcc: ${text}`)
}

/** Events in responses of about `gatheredBytesMax`. */
function partsOf(events: readonly Partial<Event>[]): (readonly Partial<Event>[])[] {
  const parts: Partial<Event>[][] = [[]]
  let bytes = 0
  for (const event of events) {
    const size = sizeOf(event)
    if (bytes + size > gatheredBytesMax && parts.at(-1)!.length > 0) {
      parts.push([])
      bytes = 0
    }
    parts.at(-1)!.push(event)
    bytes += size
  }
  return parts
}

function sizeOf({ kv, prevKv }: Partial<Event>): number {
  return sizeOfKv(kv) + sizeOfKv(prevKv)
}

function sizeOfKv(kv: Partial<KeyValue> | null | undefined): number {
  return (kv?.key?.length ?? 0) + (kv?.value?.length ?? 0)
}
