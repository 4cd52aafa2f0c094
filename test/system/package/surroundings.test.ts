// The packed package where programs run: in the context of a test framework, with a faked clock, and in a bundle.
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { type BuildOptions, build } from 'esbuild'
import { t } from 'tap'
import { FreshProject } from '../../helpers/package/fresh-project.ts'

const project = await FreshProject.create(t, ['express-session'])

/** Starts a store, uses it over the network too, and prints what went wrong. */
const useStore = `async ({ startStore }, { connect, StrettoError, cmp, op }, dataDir, afterStart) => {
  const valueEncoding = 'bytes'
  const store = await startStore({ id: 'n1', listen: '127.0.0.1:0', dataDir, valueEncoding })
  const before = connect([store.address], { valueEncoding })
  await before.put('key', new Uint8Array([1]))
  afterStart()
  const db = connect([store.address], { valueEncoding })
  for (const each of [store.db, before, db]) {
    await each.put(new Uint8Array([107]), new Uint8Array([1, 2]))
    const { value } = await each.get('k')
    if (value.length !== 2) console.log('read', value)
    const error = await each.put('k', value, { ifAbsent: true }).catch(error => error)
    if (!(error instanceof StrettoError && error instanceof Error)) console.log('rejected with', error)
    await each.txn().if(cmp('k').exists()).then(op.put('k', value)).commit()
    const lock = await each.lock('lock')
    lock.check()
    await lock.release()
  }
  const late = await connect(['127.0.0.1:1'], { timeout: 200 }).get('key').catch(error => error)
  if (late.code !== 'TIMED_OUT') console.log('the timeout rejects with', late)
  await Promise.all([before.close(), db.close()])
  await store.stop()
  // It prints a line if it gets no thread.
  const threaded = await startStore({ id: 'n1', listen: '127.0.0.1:0', dataDir, valueEncoding, thread: true })
  if ((await threaded.db.get('k'))?.value.length !== 2 || threaded.status().revision === 0) console.log(threaded.status())
  await threaded.stop()
  console.log('done')
}`

/** A clock that stands still, and was set forward by a day. */
const fakeClock = `() => {
  const never = () => ({ ref() {}, unref() {} })
  const later = Date.now() + 86_400_000
  Object.assign(globalThis, { setTimeout: never, setInterval: never, setImmediate: never, queueMicrotask: never })
  globalThis.Date = class extends Date { static now() { return later } }
  performance.now = () => 0
}`

t.test('a faked clock stops no call and no timeout, and ends no lock', async t => {
  const program = `import * as node from 'stretto/node'; import * as client from 'stretto'
    await (${useStore})(node, client, 'faked', ${fakeClock})
    process.exit()`
  t.equal(await project.run(project.write('faked.mjs', program)), 'done\n')
})

t.test('the package works in a context with its own global objects, as jest and jsdom make them', async t => {
  const program = `
    const { readFileSync } = require('node:fs'), { createRequire, isBuiltin } = require('node:module')
    const { dirname } = require('node:path'), vm = require('node:vm')
    const context = vm.createContext({ console, process: { ...process }, Buffer, AbortController, performance: { now: () => 0 } })
    const modules = new Map()
    function load(file) {
      if (isBuiltin(file) || file.endsWith('.node')) return require(file)
      if (modules.has(file)) return modules.get(file).exports
      const module = { exports: {} }
      modules.set(file, module)
      if (file.endsWith('.json')) return (module.exports = JSON.parse(readFileSync(file, 'utf8')))
      const names = ['module', 'exports', 'require', '__filename', '__dirname']
      const run = vm.compileFunction(readFileSync(file, 'utf8'), names, { parsingContext: context, filename: file })
      const find = name => load(isBuiltin(name) ? name : createRequire(file).resolve(name))
      run.call(module.exports, module, module.exports, find, file, dirname(file))
      return module.exports
    }
    for (const name of ${JSON.stringify(project.entries)}) if (Object.keys(load(require.resolve(name))).length === 0) console.log(name)
    const [node, client] = ['stretto/node', 'stretto'].map(name => load(require.resolve(name)))
    vm.runInContext(${JSON.stringify(`(${useStore})`)}, context)(node, client, 'context', () => {}).then(() => process.exit())`
  t.equal(await project.run(project.write('context.cjs', program)), 'done\n')
})

t.test('the package works among the global objects of a page, as vitest with jsdom makes them', async t => {
  const program = `
    import vm from 'node:vm'
    Object.assign(globalThis, vm.runInNewContext('({ ArrayBuffer, Float64Array, Uint8Array })'))
    const [node, client] = [await import('stretto/node'), await import('stretto')]
    await (${useStore})(node, client, 'page', () => {})
    process.exit()`
  t.equal(await project.run(project.write('page.mjs', program)), 'done\n')
})

t.test('library and program run the packages that npm installs with them, and npm installs no others', async t => {
  const names = Object.keys(project.manifest.dependencies).toSorted()
  const loaded = `
    import { createRequire } from 'node:module'
    const { cache } = createRequire(import.meta.url)
    const isLoaded = name => Object.keys(cache).some(file => file.replaceAll('\\\\', '/').includes('/node_modules/' + name + '/'))
    process.on('exit', () => console.log('loaded ' + ${JSON.stringify(names)}.filter(isLoaded)))`
  const run = (...args: readonly string[]): Promise<string> =>
    project.run(`--import=./${basename(project.write('loaded.mjs', loaded))}`, ...args)
  const starts = project.write(
    'starts.mjs',
    `import { startStore } from 'stretto/node'
    const store = await startStore({ dataDir: 'loads', listen: '127.0.0.1:0', ballast: '0', thread: process.argv[2] === 'thread' })
    await store.stop()`
  )
  t.equal(await run(starts), `loaded ${names.join()}\n`)
  t.equal(await run(starts, 'thread'), 'loaded msgpackr,ws\n', 'only the thread that runs the node loads LevelDB')
  const program = 'node_modules/stretto/bin/stretto.js'
  t.match(await run(program, 'inspect', '.'), /loaded level,msgpackr\n/)
  t.match(await run(program, 'get', 'key', '--endpoints', '127.0.0.1:1', '--timeout', '1ms'), /loaded msgpackr,ws\n/)
})

t.test('a bundle with a store runs beside the installed package; elsewhere one line says what to do', async t => {
  const contents = `import * as node from 'stretto/node'; import * as client from 'stretto'
    ;(${useStore})(node, client, process.argv[2], () => {}).then(() => process.exit())`
  const options = {
    stdin: { contents, resolveDir: project.directory },
    bundle: true,
    platform: 'node'
  } satisfies BuildOptions
  for (const [format, name] of [
    ['esm', 'bundle.mjs'],
    ['cjs', 'bundle.cjs']
  ] as const) {
    const { warnings } = await build({
      ...options,
      format,
      outfile: join(project.directory, 'out', name),
      logLevel: 'silent'
    })
    t.same(warnings, [])
    t.equal(await project.run(join('out', name), `data-${format}`), 'done\n', format)
  }
  const worker = join(project.directory, 'node_modules/stretto/dist/lib/server/embedded/thread/node-worker.js')
  const workerCode = readFileSync(worker)
  for (const [fault, reason] of [
    [() => writeFileSync(worker, "throw new Error('it is broken')"), 'it is broken'],
    [() => rmSync(worker), 'the file of its thread was not found']
  ] as const) {
    fault()
    const printed = await project.run('out/bundle.mjs', `data-${reason.length}`)
    t.match(
      printed,
      new RegExp(`^done\\nstartStore: the node runs in the thread of the application.+: ${reason}.*\\n$`)
    )
  }
  writeFileSync(worker, workerCode)
  const packages = join(project.directory, 'node_modules')
  renameSync(packages, `${packages}-away`)
  t.teardown(() => renameSync(`${packages}-away`, packages))
  mkdirSync(join(project.directory, 'elsewhere'))
  t.match(
    await project.run('out/bundle.mjs', 'elsewhere'),
    /the native part of LevelDB cannot be loaded: .+ --external:stretto/
  )
})
