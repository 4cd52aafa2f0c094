// The cache handler class: decides which entries of the caches of Next.js an instance may still serve.
//
// A page that exists is never reported as missing because of the cluster. Next.js would render it without a fallback,
// which fails if only the build has its sources, and some releases answer 404 for a route with `dynamicParams = false`.
// A page that may be outdated is reported as stale or expired instead. Cached data can always be fetched again.
import type { AnyStore } from '../any-store.ts'
import { type NextCaches, readPreviewModeId } from './caches.ts'
import type { CachedResponse, CacheHandler, ResponseCache, ResponseEntry } from './interfaces.ts'
import { keptMsMax, pathTagPrefix, RevalidatedTags, type RevalidationDurations } from './revalidated-tags.ts'

/** What Next.js passes to the handler of a request. */
interface RequestContext {
  readonly dev?: boolean
  readonly serverDistDir?: string
  readonly _requestHeaders?: Readonly<Record<string, unknown>>
}

interface EntryContext {
  readonly kind?: string
  readonly fetchCache?: boolean
  readonly tags?: readonly string[]
}

/** A value of `lastModified` for which Next.js renders the page again. */
const expired = -1

/**
 * `loadCaches` is called at the first use, because the application may import its handler where Next.js is not loaded.
 */
export function defineCacheHandler(
  open: () => AnyStore | Promise<AnyStore>,
  prefix: string,
  loadCaches: () => Promise<NextCaches>
): CacheHandler {
  let caches: NextCaches
  let loading: Promise<unknown> | undefined
  let previewModeId: string | undefined
  const startedAt = Date.now()
  /** When the last render of a page began, by its tag. It has only the pages that another instance revalidated. */
  const renderedAt = new Map<string, number>()
  const tags = new RevalidatedTags(open, prefix, (tag, durations, pastAt) => {
    if (pastAt === undefined) caches.revalidate(tag, durations)
    else caches.revalidateAsOf(tag, durations, pastAt)
  })

  const load = (): Promise<unknown> => (loading ??= loadCaches().then(loaded => (caches = loaded)))
  const prepareToRead = async (): Promise<void> => {
    await load()
    if (!isBuild()) await tags.start()
  }
  const isCurrent = (): boolean => isBuild() || tags.isCurrent
  const revalidate = async (names: readonly string[], durations?: RevalidationDurations): Promise<void> => {
    await load()
    if (isBuild()) for (const name of names) caches.revalidate(name, durations)
    else await tags.revalidate(names, durations)
  }
  /** Whether a tag of this entry may have been revalidated, and forgotten by the cluster before this instance began. */
  const predatesTags = ({ lastModified }: ResponseEntry): boolean => lastModified < startedAt - keptMsMax

  return class implements ResponseCache {
    static async get(key: string, softTags: readonly string[]): Promise<object | undefined> {
      await prepareToRead()
      return isCurrent() ? caches.components.get(key, softTags) : undefined
    }

    static async set(key: string, entry: Promise<object>): Promise<void> {
      await load()
      await caches.components.set(key, entry)
    }

    static async refreshTags(): Promise<void> {}

    static async getExpiration(names: readonly string[]): Promise<number> {
      await prepareToRead()
      return caches.components.getExpiration(names)
    }

    static updateTags(names: readonly string[], durations?: RevalidationDurations): Promise<void> {
      return revalidate(names, durations)
    }

    readonly #context: RequestContext
    readonly #begunAt = performance.now()
    #responses: ResponseCache | undefined
    /** The first lookup of each key by this request. Next.js begins to make a new entry only after it. */
    readonly #lookups = new Map<string, { readonly at: number; readonly entry: ResponseEntry | null }>()
    /** Set while this request repeats the `res.revalidate` of another instance, which also fetches all data again. */
    #isRepeatingRevalidation = false

    constructor(context: RequestContext) {
      this.#context = context
      // Other handlers of `'use cache'` also read the table of tags, even if no request looks up an entry here. In
      // development, Next.js creates handlers in further processes, which must not open the store.
      if (context.dev === false) prepareToRead().catch(() => {})
    }

    async get(key: string, context: EntryContext): Promise<ResponseEntry | null> {
      await prepareToRead()
      const at = performance.now()
      const entry = await this.#open().get(key, context)
      if (!this.#lookups.has(key)) this.#lookups.set(key, { at, entry })
      if (context.kind !== 'FETCH') return this.#checkPage(key, entry)
      return entry === null || !isCurrent() || predatesTags(entry) || this.#isRepeatingRevalidation ? null : entry
    }

    async set(key: string, data: CachedResponse | null, context: EntryContext): Promise<void> {
      await load()
      const isPage = context.fetchCache !== true
      const { at, entry } = this.#lookups.get(key) ?? { at: this.#begunAt, entry: null }
      // Next.js would take the entry for new, although it may be made of data from before the revalidation.
      const isOutdated = (isPage ? tagsOf(data) : (context.tags ?? [])).some(tag => tags.learntAt(tag) > at)
      if (!isOutdated) await this.#open().set(key, data, context)
      if (!isPage) return
      const tag = pageTag(key)
      // Next.js stores null without rendering if the build has not found the page.
      const isRendered = !isOutdated && (data !== null || entry !== null)
      if (isRendered && tags.learntAt(tag) > 0) renderedAt.set(tag, at)
      // After a failed render, Next.js stores the previous value again.
      const hasFailed = data !== null && data === entry?.value
      if (!hasFailed && this.#isOnDemand()) await tags.share([tag])
    }

    revalidateTag(names: string | readonly string[], durations?: RevalidationDurations): Promise<void> {
      return revalidate([names].flat(), durations)
    }

    resetRequestCache(): void {}

    #open(): ResponseCache {
      return (this.#responses ??= new caches.Responses(this.#context))
    }

    async #checkPage(key: string, entry: ResponseEntry | null): Promise<ResponseEntry | null> {
      const tag = pageTag(key)
      // A revalidation from long before the page was built says nothing about it.
      const isRelevant = caches.staleAt(tag) > Math.min(entry?.lastModified ?? Infinity, startedAt - keptMsMax)
      const isRevalidated = isRelevant && tags.learntAt(tag) > (renderedAt.get(tag) ?? 0)
      this.#isRepeatingRevalidation ||= isRevalidated
      if (entry === null) {
        // With `unstable_onlyGenerated`, this instance renders nothing, but others may have the page.
        const isOnlyGenerated = this.#header('x-prerender-revalidate-if-generated') !== undefined
        if (isOnlyGenerated && this.#isOnDemand()) await tags.share([tag])
        return null
      }
      const namedTags = tagsOf(entry.value).filter(name => !name.startsWith(pathTagPrefix))
      if (predatesTags(entry)) for (const name of namedTags) caches.markStale(name, entry.lastModified)
      // Nothing shows that a built page without tags of its own can be rendered here.
      const isRenderable = namedTags.length > 0 || entry.lastModified >= startedAt
      return isRevalidated || (isRenderable && !isCurrent()) ? { ...entry, lastModified: expired } : entry
    }

    #header(name: string): unknown {
      const { _requestHeaders: headers } = this.#context
      return headers?.[name]
    }

    /** Whether this is the request that `res.revalidate` makes. Visitors can send the header, but not its value. */
    #isOnDemand(): boolean {
      const { serverDistDir, dev } = this.#context
      const secret = this.#header('x-prerender-revalidate')
      if (secret === undefined || serverDistDir === undefined || dev === true) return false
      return secret === (previewModeId ??= readPreviewModeId(serverDistDir))
    }
  }
}

function tagsOf(page: CachedResponse | null | undefined): readonly string[] {
  const header = page?.headers?.['x-next-cache-tags']
  return typeof header === 'string' ? header.split(',') : []
}

/**
 * The tag that stands for `res.revalidate` of a page. Later releases of Next.js begin a key with a hash of its route.
 */
function pageTag(key: string): string {
  return `${pathTagPrefix}page:${key.replace(/^\/route-cache\/\w+\/\w+\/\$/, '')}`
}

function isBuild(): boolean {
  return process.env['NEXT_PHASE'] === 'phase-production-build'
}
