// The caches of Next.js itself, which hold the entries of an instance, and what the cache handler reads of its build.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ComponentCache, ResponseCache } from './interfaces.ts'
import { keptMsMax, type RevalidationDurations } from './revalidated-tags.ts'

/** When the entries with a tag became stale, and when they expire. Both affect only entries from before that time. */
export interface TagTimes {
  readonly stale?: number
  readonly expired?: number
}

/** The local caches of one Next.js instance. */
export class NextCaches {
  /** The default `cacheHandler`, of which Next.js creates an instance for each request. */
  readonly Responses: new (
    context: object
  ) => ResponseCache
  readonly components: ComponentCache
  /** The one table of tags in a process, which all caches of Next.js read. */
  readonly #tagTimes: Map<string, TagTimes>

  constructor(
    Responses: new (context: object) => ResponseCache,
    components: ComponentCache,
    tagTimes: Map<string, TagTimes>
  ) {
    this.Responses = Responses
    this.components = components
    this.#tagTimes = tagTimes
  }

  static async load(bytesMax: number): Promise<NextCaches> {
    const [responses, components, tags] = await Promise.all([
      import('next/dist/server/lib/incremental-cache/file-system-cache.js'),
      import('next/dist/server/lib/cache-handlers/default.js'),
      import('next/dist/server/lib/incremental-cache/tags-manifest.external.js')
    ])
    const componentCache = components.default.createDefaultCacheHandler(bytesMax)
    return new NextCaches(responses.default.default, componentCache, tags.default.tagsManifest)
  }

  /** Revalidates a tag now. Next.js reads the time itself, because its releases use different clocks. */
  revalidate(tag: string, durations: RevalidationDurations | undefined): void {
    void new this.Responses({}).revalidateTag(tag, durations)
  }

  /**
   * Revalidates a tag as of an earlier time, so that the pages of a later build do not expire. Such a page may still
   * have old data, from the cache of an earlier build or because copying has changed the time of its files. It is
   * therefore served once and rendered again in the background, unless the revalidation was long ago.
   */
  revalidateAsOf(tag: string, durations: RevalidationDurations | undefined, at: number): void {
    const now = Date.now()
    const expire = durations === undefined ? 0 : durations.expire
    const stale = now - at < keptMsMax ? now : at
    this.#tagTimes.set(tag, expire === undefined ? { stale } : { stale, expired: Math.min(at, now) + expire * 1_000 })
  }

  /** Entries with this tag are stale if they are older than the result; 0 if the tag was never revalidated. */
  staleAt(tag: string): number {
    return this.#tagTimes.get(tag)?.stale ?? 0
  }

  /** Makes the entries with this tag stale that are as old as `lastModified`, or older. */
  markStale(tag: string, lastModified: number): void {
    this.#tagTimes.set(tag, { ...this.#tagTimes.get(tag), stale: Math.max(this.staleAt(tag), lastModified + 1) })
  }
}

/** Reads the secret by which Next.js recognizes the requests of `res.revalidate`. Its path depends on the release. */
export function readPreviewModeId(serverDistDir: string): string | undefined {
  const read = (path: string): unknown => JSON.parse(readFileSync(join(serverDistDir, path), 'utf8'))
  type Preview = { readonly previewModeId?: string }
  const { preview } = read('../prerender-manifest.json') as { readonly preview?: Preview }
  return preview?.previewModeId ?? (read('preview-props.json') as Preview).previewModeId
}
