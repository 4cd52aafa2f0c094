// What adapters use of packages that are not installed here. `.ci/jobs/next.mjs` installs them.

declare module 'next/dist/server/lib/incremental-cache/file-system-cache.js' {
  const module: { readonly default: new (context: object) => import('./interfaces.ts').ResponseCache }
  export default module
}

declare module 'next/dist/server/lib/cache-handlers/default.js' {
  const module: {
    readonly createDefaultCacheHandler: (bytesMax: number) => import('./interfaces.ts').ComponentCache
  }
  export default module
}

declare module 'next/dist/server/lib/incremental-cache/tags-manifest.external.js' {
  const module: { readonly tagsManifest: Map<string, import('./caches.ts').TagTimes> }
  export default module
}
