// The interfaces that Next.js expects of cache handlers.
import type { RevalidationDurations } from './revalidated-tags.ts'

/** The interface of `cacheHandler`: pages, answers of routes, and data of `fetch` and `unstable_cache`. */
export interface ResponseCache {
  /** The entry of a key; null if it does not exist or may be outdated. */
  get(key: string, context: object): Promise<ResponseEntry | null>
  /** Stores an entry. */
  set(key: string, data: CachedResponse | null, context: { readonly tags?: readonly string[] }): Promise<void>
  /** Ends the entries with these tags, in all instances. */
  revalidateTag(tags: string | readonly string[], durations?: RevalidationDurations): Promise<void>
  /** Called by Next.js before each request. */
  resetRequestCache(): void
}

/** An entry of the cache. */
export interface ResponseEntry {
  /** In milliseconds since 1970. With -1, Next.js treats the entry as expired. */
  readonly lastModified: number
  /** Null for a page that was not found. */
  readonly value?: CachedResponse | null
}

/** The value of an entry, of which only the tags matter here. */
export interface CachedResponse {
  /** A page has its tags in `x-next-cache-tags`. */
  readonly headers?: Readonly<Record<string, unknown>>
}

/** The interface of `cacheHandlers`: what `'use cache'` caches. */
export interface ComponentCache {
  /** The entry of a key; undefined if it does not exist or may be outdated. */
  get(key: string, softTags: readonly string[]): Promise<object | undefined>
  /** Stores an entry as soon as it is complete. */
  set(key: string, entry: Promise<object>): Promise<void>
  /** Called by Next.js before the first read of a request. */
  refreshTags(): Promise<void>
  /** When one of these tags was revalidated last, in milliseconds since 1970; 0: never. */
  getExpiration(tags: readonly string[]): Promise<number>
  /** Ends the entries with these tags, in all instances. */
  updateTags(tags: readonly string[], durations?: RevalidationDurations): Promise<void>
}

/**
 * The value for both `cacheHandler` and `cacheHandlers` of Next.js. As `cacheHandler`, it is a class of which Next.js
 * creates an instance for each request.
 */
export interface CacheHandler extends ComponentCache {
  new (context: object): ResponseCache
}
