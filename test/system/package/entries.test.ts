// The packed package as its users install it: with `import`, `require`, strict TypeScript, and in web pages.
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { build } from 'esbuild'
import { t } from 'tap'
import { FreshProject } from '../../helpers/package/fresh-project.ts'

const compiler = fileURLToPath(new URL('../../../node_modules/typescript/bin/tsc', import.meta.url))
const adapted = [
  '@types/express-session',
  '@types/node',
  '@verrou/core',
  'express-rate-limit',
  'express-session',
  'keyv',
  'node-cron',
  'unstorage'
]
const project = await FreshProject.create(t, adapted)

t.test('every entry point can be imported and required, with the same result', async t => {
  const program = `(async () => {
    for (const name of ${JSON.stringify(project.entries)}) {
      const [required, imported] = [require(name), await import(name)]
      const names = Object.keys(required)
      if (names.length === 0) console.log(name, 'exports nothing')
      for (const each of names) if (required[each] !== imported[each]) console.log(name, each)
    }
  })()`
  t.equal(await project.run(project.write('same.cjs', program)), '')
  t.ok(project.entries.length > 5)
})

t.test('strict TypeScript compiles without types of Node and without special settings', async t => {
  project.write(
    'client.ts',
    `import { connect, type Client, type Held, StrettoError } from 'stretto'
     import { createCollection } from 'stretto/collection'
     import { RateLimitStore } from 'stretto/express-rate-limit'
     import { SessionStore } from 'stretto/express-session'
     import { KeyvStore } from 'stretto/keyv'
     export { defineMachine, machineClient } from 'stretto/machine'
     import { createCacheHandler } from 'stretto/next'
     import { runCoordinator } from 'stretto/node-cron'
     import { createQueue } from 'stretto/queue'
     import { strettoDriver } from 'stretto/unstorage'
     import { lockStore } from 'stretto/verrou'
     export async function use(db: Client<string>, signal: AbortSignal): Promise<number> {
       await using lock: Held = await db.lock('name', { signal })
       if (lock.signal.aborted) throw new StrettoError('LOCK_LOST', 'lost')
       return (await db.get('key', { signal }))?.value.length ?? 0
     }
     const db = connect(['127.0.0.1:7001'])
     export const stores = [new KeyvStore(db), new RateLimitStore(db), new SessionStore(db), lockStore(db)]
     export const accounts = createCollection(db, 'accounts/', 'json', { unique: { email: ['email'] } })
     export const found = db.transact(tx => tx.in(accounts.by.email).get({ email: 'ada' }))
     export const added = db.transact(tx => tx.in(createQueue<number>(db, 'jobs')).add(1))
     export const others = [createCacheHandler(() => db), runCoordinator(db), strettoDriver({ db })]`
  )
  project.write(
    'server.ts',
    `import { type EmbeddedStore, startStore } from 'stretto/node'
     import { type SimulateReport, simulate } from 'stretto/sim'
     export const test = (): Promise<SimulateReport> => simulate({ seed: 1 })
     export const start = (id: string): Promise<EmbeddedStore> => startStore({ id, dataDir: id })`
  )
  const [, program] = /```js first\.mjs\n([\s\S]*?)```/.exec(readFileSync('docs/core/first-steps.md', 'utf8'))!
  project.write('first.mts', program!)
  const typed = program!.replace('connect(', 'connect<{ name: string }>(').replace('entry?.value', 'entry?.value.name')
  project.write('typed.mts', typed)
  const settings = [
    { files: ['first.mts', 'typed.mts', 'client.ts'], module: 'nodenext' },
    { files: ['client.ts'], module: 'nodenext', target: 'es2022', lib: ['es2022'] },
    { files: ['client.ts'], module: 'commonjs', target: 'es2017' },
    { files: ['server.ts'], module: 'nodenext', skipLibCheck: true },
    { files: ['server.ts'], module: 'nodenext', types: ['node'] }
  ]
  for (const [at, { files, ...options }] of settings.entries()) {
    const compilerOptions = { strict: true, noEmit: true, types: [], skipLibCheck: false, ...options }
    const config = project.write(`tsconfig.${at}.json`, JSON.stringify({ compilerOptions, files }))
    t.equal(await project.run(compiler, '-p', config), '', JSON.stringify(options))
  }
})

t.test('web pages can use the package with any bundler, and without one', async t => {
  const source = `import { connect, errorCodes } from 'stretto'; import * as client from 'stretto/client'
    console.log(connect === client.connect, errorCodes.length > 0)`
  const { metafile, outputFiles } = await build({
    stdin: { contents: source, resolveDir: project.directory },
    bundle: true,
    platform: 'browser',
    format: 'esm',
    // Not every bundler reads the field \`browser\` of a package; all of them know the condition.
    mainFields: ['module', 'main'],
    conditions: ['browser'],
    metafile: true,
    write: false
  })
  const [page] = Object.keys(metafile.inputs).filter(file => file.includes('node_modules'))
  t.equal(Object.keys(metafile.inputs).length, 2, 'one file')
  t.notMatch(
    readFileSync(join(project.directory, page!.replace(/^.*node_modules/, 'node_modules')), 'utf8'),
    /^import /m
  )
  t.equal(await project.run(project.write('page.mjs', outputFiles[0]!.text)), 'true true\n')
})

t.test('the package contains all files that its README links to, except sources', async t => {
  const installed = join(project.directory, 'node_modules/stretto')
  const links = [...readFileSync(join(installed, 'README.md'), 'utf8').matchAll(/\]\(([^)#\s]+)[^)]*\)/g)]
  const missing = links.filter(([, to]) => !/^(\w+:|lib\/|test\/)/.test(to!) && !existsSync(join(installed, to!)))
  t.same(
    missing.map(([, to]) => to),
    []
  )
  t.ok(links.length > 10)
})
