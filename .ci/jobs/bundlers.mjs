// The example order.mjs in the bundles that docs/develop/embedded-store.md allows, and the client for web pages in a
// bundle. The argument is the bundler: esbuild, Rollup or webpack. All of them shake the tree, as they do by default.
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { createRequire } from 'node:module'
import { basename, dirname, join } from 'node:path'
import { orderOutput, orderProgram } from '../support/manual.mjs'
import { UserDirectory } from '../support/user-directory.mjs'

const bundlers = {
  esbuild: {
    packages: ['esbuild'],
    async bundle({ input, output, format, minify, external, browser }) {
      const settings = { format, minify, platform: browser ? 'browser' : 'node', external: external ? ['stretto'] : [] }
      const { warnings } = await load('esbuild').build({ entryPoints: [input], outfile: output, bundle: true, ...settings })
      assert.deepEqual(warnings, [])
    }
  },
  Rollup: {
    packages: ['rollup', '@rollup/plugin-node-resolve', '@rollup/plugin-commonjs'],
    // Rollup has no minifier of its own. The usual one, terser, runs in the job of webpack.
    async bundle({ input, output, format, external, browser }) {
      const plugins = [load('@rollup/plugin-node-resolve')({ browser, preferBuiltins: true }), load('@rollup/plugin-commonjs')()]
      const bundle = await load('rollup').rollup({ input, plugins, external: external ? [/^stretto/] : [] })
      await bundle.write({ file: output, format })
    }
  },
  webpack: {
    packages: ['webpack'],
    async bundle({ input, output, format, minify, external, browser }) {
      const module = format === 'esm'
      const settings = {
        mode: 'production',
        context: user.path,
        entry: input,
        target: browser ? 'web' : 'node20',
        output: { path: dirname(output), filename: basename(output), module },
        experiments: { outputModule: module },
        optimization: { minimize: minify },
        performance: false,
        ...(external && { externals: [/^stretto/], externalsType: module ? 'module' : 'commonjs' })
      }
      const stats = await new Promise((resolve, reject) => load('webpack')(settings, (error, stats) => (error ? reject(error) : resolve(stats))))
      assert(!stats.hasErrors() && !stats.hasWarnings(), stats.toString('errors-warnings'))
    }
  }
}

const name = process.argv[2]
if (!Object.hasOwn(bundlers, name)) {
  console.error(`usage: node .ci/jobs/bundlers.mjs ${Object.keys(bundlers).join('|')}`)
  process.exit(2)
}
const user = new UserDirectory(...bundlers[name].packages)
const load = createRequire(join(user.path, 'main.js'))
let bundles = 0

async function bundle(input, settings) {
  const output = join(user.path, `out-${++bundles}`, settings.format === 'esm' ? 'bundle.mjs' : 'bundle.cjs')
  await bundlers[name].bundle({ input, output, minify: false, external: false, browser: false, ...settings })
  return output
}

/** A node that cannot start its thread still works, but says so. A slow start may report its progress. */
function expectOrder(...args) {
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { cwd: user.path, encoding: 'utf8', timeout: 120_000 })
  assert.deepEqual([status, stdout], [0, orderOutput], stdout + stderr.slice(-2_000))
  assert.doesNotMatch(stderr, /thread|error|warning/i)
}

// CommonJS cannot await at the top level.
const program = orderProgram({ thread: "process.argv[2] === 'thread'" }).replace(/^const store[\s\S]*/m, 'void (async () => {\n$&})()')
const order = user.write('order.mjs', program)
for (const settings of [{ format: 'esm' }, { format: 'cjs', minify: true }, { format: 'esm', external: true }, { format: 'cjs', external: true }]) {
  const file = await bundle(order, settings)
  expectOrder(file)
  expectOrder(file, 'thread')
  console.log(`${name} bundles order.mjs with ${JSON.stringify(settings)}`)
}

// The same calls go through the files for web pages, over a WebSocket with the interface of a browser.
const page = user.write('page.mjs', `import { connect } from 'stretto'; import { createCollection } from 'stretto/collection'; import { createQueue } from 'stretto/queue'; globalThis.page = { connect, createCollection, createQueue }`)
const remote = `import { startStore as start } from 'stretto/node'
  import { WebSocket } from 'ws'
  globalThis.WebSocket ??= WebSocket
  await import(${JSON.stringify(await bundle(page, { format: 'esm', minify: true, browser: true }))})
  const { connect, createCollection, createQueue } = globalThis.page
  async function startStore(options) {
    const store = await start(options)
    const db = connect([store.address])
    await db.ready()
    return { db, ready: () => store.ready(), stop: () => db.close().then(() => store.stop()) }
  }`
expectOrder(user.write('remote.mjs', remote + orderProgram().replaceAll(/^import .*/gm, '')))
console.log(`${name} bundles the client, collections and the queue for a web page`)
