// What adapters use of packages that are not installed here. `.ci/next.mjs` and `.ci/socket.io.mjs` install them.

declare module 'next/dist/server/lib/incremental-cache/file-system-cache.js' {
  const module: { readonly default: new (context: object) => import('./next.ts').ResponseCache }
  export default module
}

declare module 'next/dist/server/lib/cache-handlers/default.js' {
  const module: { readonly createDefaultCacheHandler: (bytesMax: number) => import('./next.ts').ComponentCache }
  export default module
}
