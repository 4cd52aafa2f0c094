// Builds the library and the program together, so that the package contains the server once. The library consists of
// CommonJS files in dist/lib, which `import`, `require`, test frameworks and bundlers all load. The program's entry in
// dist/bin requires the same files.
import { appendFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { builtinModules, createRequire } from 'node:module'
import { basename, dirname, join, posix, relative, sep } from 'node:path'
import { build, transform } from 'esbuild'
import { packChunks } from './packs.mjs'

const directory = 'dist/lib'
/** These stay ES modules, because the program awaits its command at the top level. */
const programEntries = ['bin/stretto', 'bin/sim-worker']
/** All other files use what these export like global names. */
const globalFiles = ['base/process/process-globals', 'base/process/installed-package']

/** The module that the thread of a node starts with. Bundled applications look for it under this path. */
const threadEntry = { in: 'lib/embedded/thread/node-worker.ts', out: 'lib/server/embedded/thread/node-worker' }

/** @param inserted plugins with files of the build; returns what was bundled */
export async function buildLibrary(inserted) {
  const { exports, peerDependencies } = JSON.parse(readFileSync('package.json', 'utf8'))
  // The code of an export lies in dist/ where its source lies in the repository.
  const entries = Object.values(exports)
    .flatMap(({ default: file }) => file?.replace(/^\.\/dist\/(.*)\.js$/, '$1') ?? [])
    .map(out => ({ in: `${out}.ts`, out }))
  const { outputFiles, metafile } = await build({
    entryPoints: [...entries, threadEntry, ...programEntries.map(name => ({ in: `${name}.ts`, out: name }))],
    outbase: '.',
    outdir: 'dist',
    chunkNames: 'lib/[name]-[hash]',
    bundle: true,
    splitting: true,
    write: false,
    platform: 'node',
    target: 'node20.19',
    format: 'esm',
    external: Object.keys(peerDependencies),
    define: {
      'import.meta.url': 'importMetaUrl',
      'Date.now': 'dateNow',
      'performance.now': 'performanceNow',
      'process.nextTick': 'nextTick',
      // Only pino's transports read it, which we do not use. It would need a shim that webpack warns about.
      'require.main': 'undefined',
      // ws does without its optional parts, of which bundlers warn.
      'process.env.WS_NO_BUFFER_UTIL': 'true',
      'process.env.WS_NO_UTF_8_VALIDATE': 'true'
    },
    plugins: [...inserted, nodeModules, minifiedPackages, installedPackages(loaders)],
    metafile: true,
    logLevel: 'warning'
  })
  write(join(directory, 'package.json'), '{ "type": "commonjs" }\n')
  for (const name of globalFiles) await writeAlone(name)
  const globals = globalFiles.map(name => [
    name,
    Object.keys(createRequire(import.meta.url)(join(process.cwd(), directory, `${name}.js`)))
  ])
  const files = new Map()
  for (const { path, text } of outputFiles) {
    const name = relative(process.cwd(), path).replaceAll(sep, '/')
    const code = withDirectImports(text)
    const declared = globalsFor(name, code, globals)
    const isShared = /-[A-Z0-9]{8}\.js$/.test(name)
    const body = name.startsWith('dist/bin/')
      ? asProgram(code, declared)
      : await asCommonJs(isShared ? withDirectExports(code) : code, declared)
    files.set(name, body)
  }
  const entryFiles = [...entries, threadEntry].map(({ out }) => `dist/${out}.js`)
  for (const [name, code] of packChunks(files, metafile.outputs, entryFiles)) write(name, code)
  for (const entry of entries.filter(({ out }) => metafile.outputs[`dist/${out}.js`].exports.includes('default')))
    writeDefault(`dist/${entry.out}`)
  return metafile
}

/** The statements with which the file `name` loads those names of the `globalFiles` that its code mentions. */
function globalsFor(name, code, globals) {
  const words = new Set(code.match(/\w+/g))
  const statements = globals.map(([file, names]) => {
    const path = posix.relative(posix.dirname(name), `${directory}/${file}.js`).replace(/^(?!\.)/, './')
    const used = names.filter(name => words.has(name))
    return used.length === 0 ? '' : `const { ${used.join(', ')} } = require("${path}");\n`
  })
  return statements.join('')
}

function asProgram(text, globals) {
  return `const importMetaUrl = import.meta.url;
const require = process.getBuiltinModule("node:module").createRequire(importMetaUrl);
${globals}${text}`
}

/** Removes comments and indentation, and shortens the syntax. Names stay, so that stack traces and profiles are readable. */
async function asCommonJs(text, globals) {
  const { code } = await transform(text, {
    format: 'cjs',
    platform: 'node',
    target: 'node20.19',
    minifyWhitespace: true,
    minifySyntax: true,
    lineLimit: 120,
    legalComments: 'none'
  })
  // jest cannot import, only require.
  const body = code.replace(/\bimport\(\s*("[^"]+")\s*\)/g, 'import($1).catch(() => require($1))')
  const url = text.includes('importMetaUrl')
    ? 'const importMetaUrl = require("node:url").pathToFileURL(__filename).href;\n'
    : ''
  // V8 compiles a function in parentheses immediately, but would parse an arrow function twice.
  return `"use strict";\n${globals}${url}(function () {\n${body}})();\n`
}

/**
 * The files of the bundle require each other and keep the imported names in constants. esbuild would read each name
 * through two functions at each use. The linter refuses exports that change later.
 */
function withDirectImports(text) {
  return text
    .replace(/^import \{([^}]+)\} from ("\.[^"]+");$/gm, (_, names, file) => {
      return `const {${names.replaceAll(' as ', ': ')}} = require(${file});`
    })
    .replace(/^import ("\.[^"]+");$/gm, 'require($1);')
    .replace(/\bimport\(("\.[^"]+")\)/g, 'Promise.resolve().then(() => require($1))')
}

/**
 * Only the bundle itself loads its shared files, so they need none of the code that makes exports visible to `import`.
 */
function withDirectExports(text) {
  return text
    .replace(
      /^export \{([^}]+)\};$/m,
      (_, names) => `module.exports = {${names.replaceAll(/(\S+) as ([\w$]+)/g, '$2: $1')}};`
    )
    .replace(/^export default (.*);$/m, 'module.exports = { default: $1 };')
}

/**
 * An ES module that imports the default export of a CommonJS module gets all of its exports, so it needs
 * a module of its own.
 */
function writeDefault(path) {
  const exports = createRequire(import.meta.url)(join(process.cwd(), `${path}.js`))
  const names = Object.keys(exports).filter(name => name !== 'default')
  const same = names.find(name => exports[name] === exports.default)
  const [file, asDefault] = [`'./${basename(path)}.js'`, `${same} as default`]
  // esbuild names the exports in dead code for tools that only read the file, but omits the default.
  appendFileSync(`${path}.js`, `0 && (module.exports.default = module.exports.${same});\n`)
  write(`${path}.mjs`, `export { ${[...names, asDefault].join(', ')} } from ${file}\n`)
  write(`${path}.d.mts`, `export * from ${file}\nexport { ${asDefault} } from ${file}\n`)
}

function write(path, text) {
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, text)
}

/** Modules of Node are found in any bundle, and in any context that a test framework makes. */
const nodeModules = {
  name: 'modules of Node',
  setup({ onResolve, onLoad }) {
    onResolve({ filter: new RegExp(`^(node:.*|${builtinModules.join('|')})$`) }, ({ path, kind }) => ({
      path,
      namespace: 'node-module',
      // The bundle would give it only a default export.
      errors: kind === 'dynamic-import' ? [{ text: `use process.getBuiltinModule to load ${path} on demand` }] : []
    }))
    onLoad({ filter: /./, namespace: 'node-module' }, ({ path }) => {
      const found = `process.getBuiltinModule(${JSON.stringify(path)})`
      // A copy: a faked clock also replaces the functions of this module.
      return { contents: `module.exports = ${path.endsWith('timers/promises') ? `{ ...${found} }` : found}` }
    })
  }
}

/** The code of other packages is minified completely. */
const minifiedPackages = {
  name: 'minified packages',
  setup({ onLoad }) {
    onLoad({ filter: /node_modules.*\.[cm]?js$/, namespace: 'file' }, async ({ path, with: { type } }) => {
      if (type === 'text') return undefined
      const text = readFileSync(path, 'utf8')
      // Without a format, esbuild keeps the names at the top level.
      const format = /^export\b/m.test(text) ? { format: 'esm' } : {}
      return { contents: (await transform(text, { ...format, minify: true })).code }
    })
  }
}

/** The code that loads each package in the library, which has a copy of two. */
const loaders = {
  level: 'installedLevel()',
  msgpackr: "installedPackage('msgpackr', () => require('msgpackr/index-no-eval'))",
  ws: "installedPackage('ws', () => require('ws'))"
}

/** The packages that the project is built on are those that the user has installed. */
const installedPackages = loaders => ({
  name: 'installed packages',
  setup({ onResolve, onLoad }) {
    const namespace = 'installed-package'
    onResolve({ filter: new RegExp(`^(${Object.keys(loaders).join('|')})$`) }, ({ path, namespace: from }) =>
      from === namespace ? undefined : { path, namespace }
    )
    onLoad({ filter: /./, namespace }, ({ path }) => ({
      contents: `module.exports = ${loaders[path]}`,
      resolveDir: process.cwd()
    }))
  }
})

/** Compiles a file that the others load as it is. */
async function writeAlone(name) {
  const { code } = await transform(readFileSync(`lib/${name}.ts`, 'utf8'), {
    loader: 'ts',
    format: 'cjs',
    platform: 'node',
    target: 'node20.19'
  })
  write(join(directory, `${name}.js`), code)
}
