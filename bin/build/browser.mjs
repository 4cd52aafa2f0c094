// Builds what runs in a browser: the clients for web pages, the console, and the page of a simulated run.
import { readFileSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { build } from 'rolldown'
import { minify } from 'rolldown/utils'
import { licenceComments, packageOf } from './bundled-packages.mjs'
import { pathOf, replacedFiles } from './replaced-files.mjs'
import { singleLineLiterals } from './single-line-literals.mjs'

const target = 'es2022'
/** Without `checks`, rolldown would warn on a busy machine that the plugins are slow. */
const forBrowsers = { platform: 'browser', checks: { bundlerTimings: false } }
const clients = {
  stretto: 'lib/client/browser.ts',
  machine: 'lib/machine/machine.ts',
  queue: 'lib/queue/queue.ts',
  collection: 'lib/collection/collection.ts'
}

/** Each client is a single file, so that a page can load it without a bundler. */
export async function buildClients() {
  for (const [name, input] of Object.entries(clients)) {
    await build({
      input,
      ...forBrowsers,
      plugins: [minified, singleLineLiterals, withoutOwnSources],
      transform: { target, define: { 'Date.now': 'dateNow', 'performance.now': 'performanceNow' } },
      output: {
        file: `dist/browser/${name}.js`,
        codeSplitting: false,
        // Tests may fake the clock of the page later.
        intro: `const { setTimeout, clearTimeout } = globalThis;
          const dateNow = Date.now, performanceNow = performance.now.bind(performance);`,
        // Users serve these files without dist/BUNDLED.md.
        postBanner: ({ moduleIds }) => licenceComments(moduleIds),
        comments: { legal: false, jsdoc: false },
        minify: false,
        sourcemap: true
      }
    })
  }
}

/** Builds the page that the nodes serve, and returns the IDs of its modules. */
export async function buildConsole() {
  const { output } = await build({
    input: 'lib/console/main.tsx',
    ...forBrowsers,
    // The console shows schedules, but never computes their times.
    plugins: [replacedFiles({ [pathOf(fileURLToPath(import.meta.resolve('croner')))]: 'export const Cron = null' })],
    transform: { target },
    output: { file: 'dist/console/console.js', codeSplitting: false, minify: true }
  })
  const styles = ['node_modules/uplot/dist/uPlot.min.css', 'lib/console/console.css']
  writeFileSync('dist/console/style.css', styles.map(file => readFileSync(file, 'utf8')).join('\n'))
  return output[0].moduleIds
}

/** Returns the script of the page that shows a simulated run. */
export async function buildTraceView() {
  const { output } = await build({
    input: 'bin/build/trace-view.mjs',
    ...forBrowsers,
    transform: { target },
    output: { file: 'dist/console/trace.js', format: 'iife', minify: true }
  })
  return output[0].code
}

/** The option `minify` would run after all plugins, and put line breaks into literals again. */
const minified = {
  name: 'minified',
  renderChunk: (code, { fileName }) => minify(fileName, code, { module: true, compress: { target }, sourcemap: true })
}

/** The package has stretto's sources as files, so a map needs only the text of other packages. */
const withoutOwnSources = {
  name: 'without own sources',
  generateBundle(_options, files) {
    const file = Object.values(files).find(({ fileName }) => fileName.endsWith('.map'))
    const map = JSON.parse(file.source)
    const sourcesContent = map.sources.map((path, at) =>
      packageOf(path) === undefined ? null : map.sourcesContent[at]
    )
    file.source = JSON.stringify({ ...map, sourcesContent })
  }
}
