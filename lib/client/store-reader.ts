// The reads of the key-value interface: entries, ranges, history, watches and mirrors.

import { packCount, packGet } from '../protocol/kv/queries.ts'
import type { MsgpackValue } from '../protocol/msgpack.ts'
import type { Bounds, Key, Namespace } from './encoding.ts'
import type { KvSessionClient } from './kv-session-client.ts'
import {
  type CallOptions,
  type CountOptions,
  checkList,
  type GetOptions,
  knownOptions,
  type PageOptions,
  parseCount,
  type RangeOptions,
  rejectUnknownOptions
} from './options.ts'
import { history } from './read/history.ts'
import { cursorAfter, type Page, rangeAfterCursor } from './read/page.ts'
import { type Range, type RangeItem, RangeStream } from './read/range.ts'
import { checkReadSize, PendingRead, type ReadKind } from './read/read-queue.ts'
import { atRevisionOf, emptyRangeSettings, parseRangeOptions, requirementsOf } from './request-options.ts'
import { decodeOrSkip, type Entry, type Reading } from './results.ts'
import { LiveMirror, type Mirror } from './watch/mirror.ts'
import { type Watch, WatchStream } from './watch/watch.ts'
import { type Change, parseWatchOptions, type WatchOptions } from './watch/watch-options.ts'

/** Reads all keys, or those under a prefix. */
export class StoreReader<V> {
  protected readonly sessionClient: KvSessionClient
  protected readonly storeNamespace: Namespace

  constructor(sessionClient: KvSessionClient, storeNamespace: Namespace) {
    this.sessionClient = sessionClient
    this.storeNamespace = storeNamespace
  }

  /**
   * Reads the entry of a key, or null if the key does not exist. With a list of keys, it works like `getMany`.
   *
   * @param key - A string or bytes.
   * @param options - The consistency, which is linearizable by default, or a past revision.
   * @example
   * const theme = (await db.get('config/theme'))?.value
   */
  get(key: Key, options?: GetOptions): Promise<Entry<V> | null>
  get(keys: readonly Key[], options?: Omit<GetOptions, 'explain'>): Promise<(Entry<V> | null)[]>
  get(key: Key | readonly Key[], options?: GetOptions): Promise<Entry<V> | null | (Entry<V> | null)[]> {
    if (isList(key)) return this.getMany(key, options)
    return this.sessionClient.attempt(() => this.#get('entry', [key], options))
  }

  /**
   * Iterates over the changes of a key, from the oldest that the cluster still keeps to the current one.
   *
   * @example
   * for await (const { type, entry } of db.history('config/theme')) console.log(type, entry.value)
   */
  history(key: Key, options: CallOptions = {}): AsyncGenerator<Change<V>, void, undefined> {
    return history(this, key, options)
  }

  /**
   * Reads like `get`, and also reports which node answered, and at which revision.
   *
   * @example
   * const { entry, revision, servedBy } = await db.read('a')
   */
  read(key: Key, options?: GetOptions): Promise<Reading<V>> {
    return this.sessionClient.attempt(() => this.#get('reading', [key], options))
  }

  /**
   * Reads several entries at one revision, in the order of the keys. A key that does not exist gives null.
   *
   * @example
   * const [a, b] = await db.getMany(['a', 'b'])
   */
  getMany(keys: readonly Key[], options?: Omit<GetOptions, 'explain'>): Promise<(Entry<V> | null)[]> {
    return this.sessionClient.attempt((): Promise<(Entry<V> | null)[]> => {
      checkList(keys, 'keys')
      if (keys.length > 0) return this.#get('many', keys, options)
      rejectUnknownOptions(options ?? noOptions, knownOptions.getMany)
      return Promise.resolve([])
    })
  }

  /**
   * Counts the keys of a range.
   *
   * @param options - A `prefix`, or `from` (inclusive) and `to` (exclusive). Without bounds, it counts all keys.
   * @example
   * await db.count({ prefix: 'users/' })
   */
  count(options: CountOptions = {}): Promise<number> {
    return this.sessionClient.attempt(() => {
      rejectUnknownOptions(options, knownOptions.count)
      const range = this.storeNamespace.range(options)
      if (this.storeNamespace.hidesReserved(range)) return this.#countKeys(options)
      return this.#query('count', [packCount(range, atRevisionOf(options))], [], range.from.length, options)
    })
  }

  /**
   * Streams the entries of a range in key order, all at one revision. `timeout` limits the wait for each page. Invalid
   * options reject the first `next`.
   *
   * @param options - A `prefix`, or `from` (inclusive) and `to` (exclusive). Without bounds, it reads all keys.
   * @example
   * for await (const { key, value } of db.range({ prefix: 'users/' })) console.log(key, value)
   */
  range<KeysOnly extends boolean = false>(
    options: RangeOptions & { readonly keysOnly?: KeysOnly | undefined } = {}
  ): Range<RangeItem<V, KeysOnly>> {
    const { context, ranges } = this.sessionClient
    try {
      return new RangeStream(
        context,
        ranges,
        this.storeNamespace,
        parseRangeOptions(options, this.storeNamespace, this.sessionClient.timeoutMs)
      )
    } catch (error) {
      const failed = new RangeStream(context, ranges, this.storeNamespace, emptyRangeSettings)
      failed.fail(error)
      return failed
    }
  }

  /**
   * Reads up to `limit` entries of a range, and returns a cursor for the next ones.
   * Each page is read at its own revision.
   *
   * @example
   * const { entries, cursor } = await db.page({ prefix: 'users/', limit: 20 })
   */
  page<KeysOnly extends boolean = false>(
    options: PageOptions & { readonly keysOnly?: KeysOnly | undefined }
  ): Promise<Page<RangeItem<V, KeysOnly>>> {
    const { sessionClient, storeNamespace } = this
    return sessionClient.attempt(async () => {
      rejectUnknownOptions(options, knownOptions.page)
      const { cursor = null, ...others } = options
      const limit = parseCount(options.limit, 'limit', 1)
      // One more entry shows whether another page follows.
      const settings = { ...parseRangeOptions(others, storeNamespace, sessionClient.timeoutMs), limit: limit + 1 }
      const rest =
        cursor === null || cursor === '' ? {} : rangeAfterCursor(settings, cursor, settings.reverse, storeNamespace)
      // Values are decoded afterwards, so that the cursor follows skipped entries, and the extra one cannot fail.
      const range = new RangeStream(sessionClient.context, sessionClient.ranges, storeNamespace.raw(), {
        ...settings,
        ...rest
      })
      const stored: Entry<never>[] = await range.toArray()
      const hasMore = stored.splice(limit).length > 0
      const undecodable = settings.skipUndecodable ? [] : null
      return {
        entries: settings.keysOnly ? stored : (decodeOrSkip(stored, storeNamespace, undecodable) as Entry<never>[]),
        cursor: hasMore ? cursorAfter(stored.at(-1)!) : null,
        revision: range.revision!,
        ...(undecodable && { undecodable })
      }
    })
  }

  /**
   * Creates a local copy of a range that follows the store until it is closed. Resolves when the copy is complete.
   *
   * @example
   * const config = await db.mirror({ prefix: 'config/' })
   */
  async mirror(options: Bounds & Pick<WatchOptions, 'signal' | 'undecodable'> = {}): Promise<Mirror<V>> {
    if (typeof options !== 'object') rejectUnknownOptions(options, knownOptions.bounds)
    const mirror = new LiveMirror<V>(this.watch({ ...options, initial: true }), options.signal)
    await mirror.begin()
    return mirror
  }

  /**
   * Streams changes in order and exactly once, in one batch for each revision. If its node fails, the watch
   * resumes at another. It reports every change that this client makes after the call, and every change by others
   * after `await watch.ready()`. Nodes send only a limited amount ahead of a slow consumer. Invalid options
   * reject the first `next`.
   *
   * @param options - A `key` or a range, and where to start. By default, only new changes are reported.
   * @example
   * for await (const { changes } of db.watch({ prefix: 'config/' })) console.log(changes)
   */
  watch(options: WatchOptions = {}): Watch<V> {
    const { watches } = this.sessionClient
    try {
      this.sessionClient.refuseIfClosed()
      const watch = new WatchStream(watches, this.storeNamespace, parseWatchOptions(options, this.storeNamespace))
      watch.start()
      return watch
    } catch (error) {
      const failed = new WatchStream(watches, this.storeNamespace, parseWatchOptions({}, this.storeNamespace))
      failed.fail(error)
      return failed
    }
  }

  /** A node cannot tell reserved keys from others, so the client counts. */
  async #countKeys(options: CountOptions): Promise<number> {
    const keys = this.range({ ...options, keysOnly: true })
    let count = 0
    while ((await keys.next()).done !== true) count++
    return count
  }

  #get(kind: ReadKind, keys: readonly Key[], options: GetOptions = noOptions): Promise<never> {
    if (options !== noOptions) rejectUnknownOptions(options, kind === 'many' ? knownOptions.getMany : knownOptions.get)
    const atRevision = atRevisionOf(options)
    const requests: MsgpackValue[] = []
    const texts: (string | undefined)[] = []
    let bytes = 0
    for (const key of keys) {
      const encoded = this.storeNamespace.toStoredKey(key)
      bytes += encoded.length + 4
      checkReadSize(bytes)
      requests.push(packGet(encoded, atRevision))
      texts.push(typeof key === 'string' ? key : undefined)
    }
    return this.#query(kind, requests, texts, bytes, options)
  }

  #query(
    kind: ReadKind,
    requests: readonly MsgpackValue[],
    texts: readonly (string | undefined)[],
    bytes: number,
    options: GetOptions
  ): Promise<never> {
    const terms = requirementsOf(options, this.sessionClient.deadline(options))
    const read = new PendingRead(kind, this.storeNamespace, requests, texts, bytes)
    if (options.explain === true) read.calledAt = this.sessionClient.context.env.now()
    return this.sessionClient.sendRead(read, terms, options.signal)
  }
}

const noOptions = {}

function isList(key: Key | readonly Key[]): key is readonly Key[] {
  return Array.isArray(key)
}
