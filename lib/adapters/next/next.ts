// A cache handler for Next.js: each instance keeps its own caches, and all follow what one of them revalidates.
import { rejectUnknownOptions } from '../../base/arguments.ts'
import type { AnyStore } from '../any-store.ts'
import { asNumber } from '../lease-ttl.ts'
import { NextCaches } from './caches.ts'
import { defineCacheHandler } from './handler.ts'
import type { CacheHandler } from './interfaces.ts'

export type * from './inferred-types.ts'
export type { CacheHandler, ComponentCache, ResponseCache } from './interfaces.ts'

/** Options of a cache handler. */
export interface CacheHandlerOptions {
  /**
   * The prefix of the keys. Applications that share a cluster need different prefixes.
   * @defaultValue `'next/'`
   */
  readonly prefix?: string
  /**
   * Bytes of memory for `'use cache'`, like the option of Next.js for its own handler.
   * @defaultValue 50 MiB
   */
  readonly cacheMaxMemorySize?: number
}

const cacheMaxMemorySizeDefault = 52_428_800

/**
 * Creates the default export of the file that `cacheHandler` and `cacheHandlers` name.
 *
 * @param open - Returns a client, or a namespace of one. `next build` does not call it.
 * @example
 * export default createCacheHandler(() => connect(['10.0.0.1:7001']))
 */
export function createCacheHandler(
  open: () => AnyStore | Promise<AnyStore>,
  options: CacheHandlerOptions = {}
): CacheHandler {
  rejectUnknownOptions(options, ['prefix', 'cacheMaxMemorySize'])
  const { prefix = 'next/', cacheMaxMemorySize = cacheMaxMemorySizeDefault } = options
  asNumber(cacheMaxMemorySize, 'cacheMaxMemorySize')
  return defineCacheHandler(open, prefix, () => NextCaches.load(cacheMaxMemorySize))
}
