// A watch hub on a store that the test changes, with connections that it opens and closes, and a
// checker for each watch.

import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { decodeEntry } from '../../../lib/client/results.ts'
import { Namespace, utf8 } from '../../../lib/client/values/encoding.ts'
import { type Batch, decodeChange } from '../../../lib/client/watch/watch-options.ts'
import { packEntry, type Scan } from '../../../lib/protocol/kv/queries.ts'
import { costOfChange, packWatch, readChanges } from '../../../lib/protocol/kv/watches.ts'
import { type MsgpackValue, pack, unpack } from '../../../lib/protocol/msgpack.ts'
import type { WatchRecipient } from '../../../lib/protocol/watch.ts'
import { WatchChecker } from '../../../lib/sim/checks/watch-checker.ts'
import type { OracleEntry } from '../../../lib/sim/oracle/history.ts'
import { OracleStore } from '../../../lib/sim/oracle/store.ts'
import { textRangeOf } from '../../../lib/state/kv/auth/rights.ts'
import type { ChangeCursor, ChangesQuery } from '../../../lib/state/kv/history/changes.ts'
import { Version } from '../../../lib/state/kv/table/version.ts'
import { WatchHub } from '../../../lib/state/kv/watch/hub.ts'
import { type WatchHubParts, type WatchLimits, watchLimits } from '../../../lib/state/kv/watch/types.ts'
import type { Source } from '../../../lib/state/state-machine.ts'
import type { WatchFeed, WatchSink } from '../../../lib/state/watch-feed.ts'
import { VirtualTime } from '../time/virtual-time.ts'

const namespace = new Namespace(new Uint8Array(0), utf8)

interface Asked {
  readonly from: string
  readonly to: string | null
  readonly after?: number | null
  readonly initial?: boolean
  readonly previous?: boolean
  readonly types?: readonly ('put' | 'delete')[]
  readonly whole?: boolean
  readonly credit?: number
  readonly progressMs?: number
}

/** One watch, as its client sees it. */
export class ObservedWatch {
  readonly asked: Asked
  readonly checker: WatchChecker
  readonly batches: Batch<string>[] = []
  credit: number
  ended: StrettoError | null = null

  constructor(asked: Asked, checker: WatchChecker) {
    this.asked = asked
    this.checker = checker
    this.credit = asked.credit ?? 100_000
  }

  take(batch: Batch<string>): void {
    this.batches.push(batch)
    this.checker.take(batch)
  }

  /** Revisions of changes, in the order in which they came. */
  get revisions(): number[] {
    return this.batches.filter(({ changes }) => changes.length > 0).map(({ revision }) => revision)
  }
}

export class HarnessLink implements WatchSink {
  /** The link is full after this number of further frames. */
  room = Number.POSITIVE_INFINITY
  readonly watches = new Map<number, ObservedWatch>()
  readonly feed: WatchFeed
  frames = 0
  /** The changes of the last frame, as the hub has encoded them. */
  lastPacked: Uint8Array | null = null
  #begins = false
  /** The watches that have received a page since the link became full. */
  readonly #overflowed = new Set<number>()
  readonly #harness: WatchHarness

  constructor(harness: WatchHarness) {
    this.#harness = harness
    this.feed = harness.hub.feed(this)
  }

  get open(): boolean {
    return this.room > 0
  }

  events(revision: number, packed: Uint8Array, receivers: readonly WatchRecipient[]): void {
    if (!this.open) throw new Error('a link that is full is told of events')
    this.frames++
    this.room--
    this.lastPacked = packed
    const changes = readChanges(packed)
    for (const { number, positions } of receivers) {
      const watch = this.watches.get(number)
      if (watch === undefined) throw new Error('a watch that is not there is told of events')
      if (watch.credit <= 0) throw new Error('a watch without credit is told of events')
      const { previous = false } = watch.asked
      const mine = positions === null ? changes : positions.map(position => changes[position]!)
      for (const { entry, previous: before } of mine) {
        watch.credit -= costOfChange(
          entry.key.length,
          entry.value?.length ?? 0,
          previous ? (before?.value?.length ?? 0) : 0
        )
      }
      watch.take({ revision, changes: mine.map(change => decodeChange(change, namespace, previous) as never) })
    }
  }

  entries(number: number, page: { readonly anew: boolean; readonly last: boolean; readonly body: Uint8Array }): void {
    const watch = this.watches.get(number)
    if (watch === undefined || watch.credit <= 0) throw new Error('entries for nobody')
    // One page of each watch may be on its way when the link fills.
    if (this.#overflowed.has(number)) throw new Error('a link that is full gets a second page of a watch')
    if (!this.open) this.#overflowed.add(number)
    this.room--
    watch.credit -= page.body.length
    const [revision, ...entries] = unpack(page.body) as [number, ...MsgpackValue[]]
    if (page.anew) watch.take({ revision, changes: [], reset: true })
    const changes = entries.map(entry => ({ type: 'put' as const, entry: decodeEntry(entry, namespace) as never }))
    if (changes.length > 0) watch.take({ revision, changes })
    if (page.last) watch.take({ revision, changes: [], synced: true })
  }

  progress(revision: number, numbers: readonly number[]): void {
    if (!this.open && !this.#begins) throw new Error('a link that is full is told how far it is')
    this.room--
    for (const number of numbers) this.watches.get(number)!.take({ revision, changes: [], progress: true })
  }

  ended(number: number, error: StrettoError): void {
    this.watches.get(number)!.ended = error
    this.watches.delete(number)
  }

  watch(asked: Asked): ObservedWatch {
    const {
      from,
      to,
      after = null,
      initial = false,
      previous = false,
      types = ['put', 'delete'],
      whole = false
    } = asked
    const begins = after ?? (initial ? 0 : this.#harness.oracle.revision)
    const watched = { from, to, types, previous, initial, after: begins, exact: !initial }
    const number = ++this.#harness.numbers
    const heard = new ObservedWatch(
      asked,
      new WatchChecker(this.#harness.oracle, watched, `watch ${number}`, () => this.#harness.table.compacted)
    )
    this.watches.set(number, heard)
    const request = packWatch({
      from: bytes(from),
      to: to === null ? null : bytes(to),
      initial,
      previous,
      puts: types.includes('put'),
      deletes: types.includes('delete'),
      failIfCompacted: whole,
      after,
      progressMs: asked.progressMs ?? 0,
      scan: null
    })
    // The start revision is reported at once.
    this.#begins = true
    this.feed.begin(number, request, heard.credit)
    this.#begins = false
    return heard
  }

  give(heard: ObservedWatch, credit: number): void {
    for (const [number, watch] of this.watches) {
      if (watch !== heard) continue
      watch.credit += credit
      this.feed.credit(number, credit)
    }
  }

  end(heard: ObservedWatch): void {
    for (const [number, watch] of this.watches) {
      if (watch !== heard) continue
      this.watches.delete(number)
      this.feed.end(number)
    }
  }

  opens(room = Number.POSITIVE_INFINITY): void {
    this.room = room
    this.#overflowed.clear()
    this.feed.drained()
  }
}

export class WatchHarness {
  readonly time = new VirtualTime(1)
  readonly oracle = new OracleStore()
  readonly hub: WatchHub
  numbers = 0
  /** Number of started reads of earlier changes, and of scans. */
  walks = 0
  scans = 0
  /** How many of them are not closed yet. */
  openCursors = 0
  readonly table: {
    revision: number
    compacted: number
    cause: 'command' | 'expiry'
    listener: WatchHubParts['table']['listener']
  } = { revision: 1, compacted: 0, cause: 'command', listener: null }

  constructor(limits: Partial<WatchLimits> = {}) {
    const env = this.time.env('hub')
    this.hub = new WatchHub(
      {
        env,
        table: this.table,
        watchedKeys: request => ({
          ...textRangeOf(request),
          keys: [],
          ranges: [],
          hides: () => false,
          guard: () => null
        }),
        scan: asked => this.#scan(asked),
        changes: asked => this.#past(asked)
      },
      { ...watchLimits, paceMs: 0, paceMsPerMessage: 0, ...limits }
    )
  }

  link(): HarnessLink {
    return new HarnessLink(this)
  }

  /** Changes keys atomically; null deletes. Previous values are in memory unless `cold`. */
  commit(values: readonly { readonly key: string; readonly value: string | null }[], cold = false): void {
    const before = this.oracle.revision
    this.oracle.add(values, this.table.cause === 'expiry')
    if (this.oracle.revision === before) return
    this.table.revision = this.oracle.revision
    const { listener } = this.table
    for (const { key, entry, previous } of this.oracle.revisions.at(-1)!.changes) {
      if (listener === null) continue
      const old = previous === null ? null : versionOf(previous)
      if (cold) old?.dropValue()
      listener.changing(old)
      const version = new Version(key, this.table.revision, 1, 0)
      listener.changed(version)
      if (entry !== null) fill(version, entry)
    }
  }

  put(key: string, value: string): number {
    this.commit([{ key, value }])
    return this.table.revision
  }

  delete(key: string): number {
    this.commit([{ key, value: null }])
    return this.table.revision
  }

  /** Advances time by `ms`. */
  run(ms = 0): void {
    this.time.run(ms)
  }

  #scan({ from, to, atRevision }: Scan): Source {
    this.scans++
    this.openCursors++
    const revision = atRevision === 0 ? this.table.revision : atRevision
    const gone = revision < this.table.compacted
    const entries = this.oracle.history.range(text(from), to === null ? null : text(to), revision)
    return {
      page: (_bytesMax, done) => {
        this.time.env('scan').defer(() => {
          if (gone) return done(new StrettoError('COMPACTED', 'gone'), { bytes: new Uint8Array(0), last: true })
          const some = entries.splice(0, 2)
          done(null, { bytes: pack([revision, ...some.map(packed)]), last: entries.length === 0 })
        })
      },
      close: () => void this.openCursors--
    }
  }

  #past({ after, upTo, wants, previousBytesMax }: ChangesQuery): ChangeCursor {
    this.walks++
    if (after < this.table.compacted) throw new StrettoError('COMPACTED', 'gone')
    this.openCursors++
    let at = after
    return {
      next: (_bytesMax, done) => {
        this.time.env('past').defer(() => {
          if (at < this.table.compacted) {
            return done(new StrettoError('COMPACTED', 'gone'), { each: [], upTo: 0, last: true })
          }
          const end = Math.min(upTo, at + 3)
          const each = this.oracle.revisions.slice(Math.max(0, at - 1), end - 1).flatMap(({ revision, changes }) => {
            const asked = changes.filter(({ key }) => wants(key))
            const fits = asked.reduce((sum, { previous }) => sum + (previous?.value.length ?? 0), 0) <= previousBytesMax
            const wanted = asked.map(({ key, entry, previous }) => {
              const value = entry === null ? null : bytes(entry.value)
              const { createRevision = 0, version = 0 } = entry ?? {}
              const old = !fits ? undefined : previous === null ? null : versionOf(previous)
              return { key, deleted: entry === null, value, createRevision, version, leaseId: 0, previous: old }
            })
            return wanted.length === 0 ? [] : [{ revision, cause: 'command' as const, changes: wanted }]
          })
          at = end
          done(null, { each, upTo: end, last: end === upTo })
        })
      },
      close: () => void this.openCursors--
    }
  }
}

function versionOf(entry: OracleEntry): Version {
  const version = new Version(entry.key, entry.modRevision, 1, 0)
  fill(version, entry)
  return version
}

function fill(version: Version, entry: OracleEntry): void {
  const value = bytes(entry.value)
  version.setValue(value, 0, value.length)
  version.createRevision = entry.createRevision
  version.version = entry.version
}

function packed(entry: OracleEntry): MsgpackValue {
  const { key, value, createRevision, modRevision, version } = entry
  return packEntry({ key: bytes(key), value: bytes(value), createRevision, modRevision, version, leaseId: 0 })
}

function bytes(content: string): Uint8Array {
  return new Uint8Array(Buffer.from(content, 'latin1'))
}

function text(content: Uint8Array): string {
  return Buffer.from(content).toString('latin1')
}
