// Loads the packages that are installed with the built library, with the `require` of Node: a test framework has its
// own, which takes files for web pages and fakes their clock. Bundlers cannot include the native part of LevelDB, so a
// bundle uses the installed package, too.

/** The real global object. In jest's sandbox, even `node:module` returns jest's own `require`. */
const main = process.getBuiltinModule('node:vm').runInThisContext('globalThis') as typeof globalThis
const { createRequire } = main.process.getBuiltinModule('node:module')
/** vitest replaces global objects by those of a page, of which no `Buffer` is an instance. */
const isPage = Object.getPrototypeOf(Buffer) !== main.Uint8Array

/** A bundler copies this code to a file with another name. */
const isBundled = typeof __filename !== 'string' || !/[\\/]installed-package\.js$/.test(__filename)

/** The program of the thread of `startStore`; null in a bundle. */
export const ownNodeWorker = isBundled ? null : nodeWorkerPath()

/**
 * Next.js and Nitro deploy only the files that they find by reading the code. They recognize a path in this form, but
 * Nitro overlooks one that is a branch of a conditional expression.
 */
function nodeWorkerPath(): string {
  type Path = typeof import('node:path')
  return (require('node:path') as Path).join(__dirname, '../../server/embedded/thread/node-worker.js')
}

/**
 * The package that the user has installed, and can update. `copy` is that of the library, for a bundle, for the global
 * objects of a page, and for a directory to which somebody copied the library without its packages.
 */
export function installedPackage(name: 'msgpackr' | 'ws', copy: () => unknown): unknown {
  if (isBundled || isPage) return copy()
  const load = createRequire(__filename)
  try {
    // Load it by its path, because Bun substitutes its own implementation for the name ws.
    if (name === 'ws') return load(load.resolve('ws/package.json').replace(/package\.json$/, 'index.js'))
    return privateInstance(load, name) ?? copy()
  } catch {
    return copy()
  }
}

/**
 * Loads a private instance of a package, and caches it under a key that `require` never asks for. msgpackr keeps its
 * output buffer and its extensions in module state, so if the application shared it, each side could change what the
 * other encodes. Returns null if the package resolves to ES modules, whose files would still be shared.
 */
function privateInstance(load: NodeJS.Require, name: string): unknown {
  const path = load.resolve(name)
  if (!path.endsWith('.cjs')) return null
  const shared = load.cache[path]
  delete load.cache[path]
  try {
    const instance: unknown = load(path)
    // Tools that list the loaded packages of a process read the cache.
    load.cache[`${path}#stretto`] = load.cache[path]
    return instance
  } finally {
    if (shared === undefined) delete load.cache[path]
    else load.cache[path] = shared
  }
}

/** Loads an optional addon. Returns undefined in a bundle, and if the addon is missing or cannot be loaded. */
export function installedAddon(name: string): unknown {
  try {
    return isBundled ? undefined : createRequire(__filename)(name)
  } catch {
    return undefined
  }
}

export function installedLevel(): unknown {
  try {
    return isBundled ? require('level') : createRequire(__filename)('level')
  } catch (cause) {
    return findLevel() ?? fail(cause)
  } finally {
    keepLevelLoaded()
  }
}

/**
 * Node unloads an addon when the last worker thread that has loaded it ends. But LevelDB has a background thread of its
 * own that never ends, and the process would crash if that thread lost its code. So the addon is opened a second time,
 * with the flag `RTLD_NODELETE`, for which Node has no name. Windows has no such flag.
 */
function keepLevelLoaded(): void {
  const { isMainThread } = main.process.getBuiltinModule('node:worker_threads')
  if (isMainThread || process.platform === 'win32') return
  const noDelete = process.platform === 'darwin' ? 0x80 : 0x1000
  const { RTLD_LAZY } = main.process.getBuiltinModule('node:os').constants.dlopen
  for (const path of Object.keys(createRequire(process.execPath).cache)) {
    if (/classic[-_]level[^/]*\.node$/.test(path)) main.process.dlopen({ exports: {} }, path, RTLD_LAZY | noDelete)
  }
}

function findLevel(): unknown {
  for (const origin of [process.argv[1] ?? '', `${process.cwd()}/`]) {
    for (const find of [
      createRequire,
      (from: string) => createRequire(createRequire(from).resolve('stretto/package.json'))
    ]) {
      try {
        return find(origin)('level')
      } catch {
        // The next location may have it.
      }
    }
  }
  return null
}

function fail(cause: unknown): never {
  // Under the permission model, the loader of the addon looks for a file of Alpine Linux.
  const { code, resource } = cause as { readonly code?: string; readonly resource?: string }
  if (code === 'ERR_ACCESS_DENIED')
    throw new Error(`the native part of LevelDB cannot be loaded without --allow-fs-read=${resource}`, { cause })
  const [reason] = (cause as Error).message.split('\n')
  throw new Error(
    `the native part of LevelDB cannot be loaded: ${reason}. If this program is bundled, install stretto beside it and exclude it from the bundle: ` +
      "esbuild --external:stretto, `external` of Rollup, `externals` of webpack, serverExternalPackages: ['stretto'] of Next.js",
    { cause }
  )
}
