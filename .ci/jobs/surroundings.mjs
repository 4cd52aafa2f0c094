// The package where its users run it: in Bun, Deno, tsx, Yarn PnP and the test frameworks of docs/develop/tests.md, and
// with the oldest supported TypeScript. All come from the registry.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { blockOf, orderOutput, orderProgram } from '../support/manual.mjs'
import { freePort, UserDirectory } from '../support/user-directory.mjs'

const packages = ['bun', 'deno', 'tsx', 'jest', 'jest-environment-jsdom', 'jsdom', 'vitest@3', 'typescript@5.0', '@types/node@20', '@yarnpkg/cli-dist']
const forTests = ['happy-dom', '@happy-dom/jest-environment', 'ts-jest', '@babel/plugin-transform-modules-commonjs@7', 'sinon']
const user = new UserDirectory(...packages, ...forTests)
const run = user.run.bind(user)
const write = user.write.bind(user)

const use = `
  const store = await startStore({ id: 'n1', listen: '127.0.0.1:0', dataDir: mkdtempSync('data-') })
  const db = connect([store.address], { valueEncoding: 'json' })
  await Promise.all(Array.from({ length: 2000 }, () => db.increment('n')))
  const lock = await db.lock('name')
  await db.put('a', { b: 1 }, { fencing: lock })
  await lock.release()
  for await (const { changes } of db.watch({ key: 'a', fromRevision: 1 })) if (changes.length > 0) break
  const [n, a] = [await db.get('n'), await db.get('a')]
  await db.close()
  await store.stop()
  const warnings = [], log = { info() {}, warn: (_, text) => warnings.push(text), error() {} }
  const threaded = await startStore({ id: 'n1', listen: '127.0.0.1:0', dataDir: mkdtempSync('data-'), thread: true, log })
  await threaded.db.put('a', 'b')
  const [entry, { revision }] = [await threaded.db.get('a'), threaded.status()]
  await threaded.stop()
  if (entry.modRevision !== revision || /thread of the application/.test(warnings)) throw new Error('no thread: ' + warnings)`

const [n1, n2] = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`]

// Two nodes, which need each other for each write, and a client of etcd without its packages.
const secure = `
  import { readFileSync } from 'node:fs'; import http2 from 'node:http2'
  const cluster = { n1: '${n1}', n2: '${n2}' }
  const start = id => startStore({ id, cluster, etcdApi: true, dataDir: mkdtempSync('data-'), tls: { cert: \`certs/\${id}.crt\`, key: \`certs/\${id}.key\`, ca: 'certs/ca.crt' } })
  const stores = await Promise.all(Object.keys(cluster).map(start))
  const ca = readFileSync('certs/ca.crt', 'utf8')
  const db = connect(['wss://' + cluster.n2], { tls: { ca } })
  await db.put('a', 'b')
  await db.close()
  const plain = await startStore({ id: 'n3', listen: '127.0.0.1:0', etcdApi: true, dataDir: mkdtempSync('data-') })
  const members = address => new Promise((resolve, reject) => {
    const session = http2.connect(address, { ca }).on('error', reject)
    const call = session.request({ ':method': 'POST', ':path': '/etcdserverpb.Cluster/MemberList', 'content-type': 'application/grpc', te: 'trailers' })
    call.on('error', reject).on('trailers', trailers => { session.destroy(); resolve(trailers['grpc-status']) }).resume().end(Buffer.alloc(5))
  })
  console.log(await members('https://' + cluster.n1), await members('http://' + plain.address))
  await Promise.all([...stores, plain].map(store => store.stop()))`

const imports = "import { mkdtempSync } from 'node:fs'; import { connect } from 'stretto'; import { startStore } from 'stretto/node'"
write('use.mjs', `${imports}\n${use}\nconsole.log(n.value, a.value.b)`)
write('order.mjs', orderProgram())
write('secure.mjs', `${imports}\n${secure}`)
run('npx', ['stretto', 'certs', '--cluster', `n1=${n1},n2=${n2}`])
for (const [name, ...args] of [['bun'], ['deno', 'run', '--allow-all']]) {
  const runtime = join('node_modules/.bin', name)
  for (const [file, expected] of [['use.mjs', '2000 1'], ['secure.mjs', '0 0'], ['order.mjs', orderOutput.trim()]]) {
    const printed = run(runtime, [...args, file]).trim()
    if (printed !== expected) throw new Error(`${name} prints '${printed}' for ${file}`)
  }
  console.log(`${name} ${run(runtime, ['--version']).trim().split('\n')[0]} runs stores and clients, with TLS and gRPC`)
}
assert.equal(run('npx', ['tsx', write('order.mts', orderProgram({ thread: true }))]), orderOutput)
console.log('tsx runs order.mjs')
for (const environment of ['node', 'jsdom', 'happy-dom']) {
  write(
    'store.test.js',
    `/** @jest-environment ${environment === 'happy-dom' ? '@happy-dom/jest-environment' : environment} */
    const { mkdtempSync } = require('node:fs'), { connect } = require('stretto'), { startStore } = require('stretto/node')
    test('a store', async () => { jest.useFakeTimers(); ${use}; expect([n.value, a.value]).toStrictEqual([2000, { b: 1 }]) }, 120_000)`
  )
  run('npx', ['jest', '--ci', 'store.test.js'])
  write(
    'store.spec.mjs',
    `// @vitest-environment ${environment}
    import { expect, test, vi } from 'vitest'; ${imports}
    test('a store', async () => { vi.useFakeTimers(); ${use}; expect([n.value, a.value]).toStrictEqual([2000, { b: 1 }]) }, 120_000)`
  )
  run('npx', ['vitest', 'run', 'store.spec.mjs'])
  console.log(`jest and vitest run a store and its client, with faked timers and the global objects of ${environment}`)
}
const guideTest = blockOf('docs/develop/tests.md', 'js store.test.mjs')
const compilers = {
  js: ['babel-jest', { plugins: ['@babel/plugin-transform-modules-commonjs'] }],
  // The test of the guide has no types.
  ts: ['ts-jest', { diagnostics: false, tsconfig: { esModuleInterop: true, target: 'es2022' } }]
}
for (const [extension, compiler] of Object.entries(compilers)) {
  const file = write(`guide.test.${extension}`, guideTest.replace(/.*'node:test'/, 'const [before, after] = [beforeAll, afterAll]'))
  run('npx', ['jest', '--ci', '--config', JSON.stringify({ transform: { 'guide\\.test': compiler }, testTimeout: 120_000 }), file])
}
console.log('jest runs the test of tests.md with Babel and with ts-jest')
write('sinon.mjs', `import sinon from 'sinon'; sinon.useFakeTimers({ toNotFake: ['nextTick'] })\n${imports}\n${use}\nconsole.log(n.value, a.value.b)`)
assert.equal(run('node', ['sinon.mjs']), '2000 1\n')
console.log('a store and its client run with the faked timers of Sinon')
// Plug'n'Play has no node_modules: a preloaded module reads the packages from archives, also for the thread of the node.
const registry = run('npm', ['config', 'get', 'registry']).trim()
write('pnp/package.json', JSON.stringify({ type: 'module', dependencies: { stretto: `file:${user.tarball}` } }))
write('pnp/yarn.lock', '')
const yarnSettings = { npmRegistryServer: registry, unsafeHttpWhitelist: [new URL(registry).hostname], globalFolder: 'yarn' }
write('pnp/.yarnrc.yml', JSON.stringify({ ...yarnSettings, enableTelemetry: false, enableImmutableInstalls: false }))
write('pnp/use.mjs', readFileSync(join(user.path, 'use.mjs')))
const yarn = (...args) => run(join(user.path, 'node_modules/.bin/yarn'), args, join(user.path, 'pnp')).trim()
yarn('install')
if (yarn('node', 'use.mjs') !== '2000 1') throw new Error('a store does not work with Yarn PnP')
assert.equal(yarn('node', write('pnp/order.mjs', orderProgram())), orderOutput.trim())
console.log(`Yarn ${yarn('--version')} runs a store and its thread from archives`)
const [, program] = /```js first\.mjs\n([\s\S]*?)```/.exec(readFileSync('docs/core/first-steps.md', 'utf8'))
write('first.mts', `${program}\nimport 'stretto/machine'\nimport 'stretto/node'\nimport 'stretto/sim'`)
run('npx', ['tsc', '--strict', '--noEmit', '--module', 'nodenext', '--target', 'es2022', 'first.mts'])
console.log('TypeScript 5.0 compiles the program of first-steps.md')
