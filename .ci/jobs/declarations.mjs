// An application can export whatever it gets from the package, with `declaration: true` as after `tsc --init`.
// Each entry is compiled alone, with TypeScript 5.9 and 7, because another entry could supply a missing name.
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync, symlinkSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join, resolve } from 'node:path'
import { unexportedTypes } from '../support/unexported-types.mjs'
import { UserDirectory } from '../support/user-directory.mjs'

const machine = readFileSync('examples/tickets/machine.ts', 'utf8')
const programs = {
  '.': `const db = entry.connect([])
    export const [tests, events] = [entry.cmp('a').value, entry.connectMachine([]).events()]
    export const read = <V,>(store: entry.Store<V>) => store.txn().then(entry.op.get('a')).commit({ explain: true })
    export const sub = <V,>(codec: entry.Codec<V>) => db.sub('a/', codec)`,
  './node': `const store = await entry.startStore({ dataDir: 'data' })
    export const [{ db }, status] = [store, { ...store.status() }]`,
  './queue': `declare const db: Parameters<typeof entry.createQueue>[0]
    export const [store, queue] = [db, entry.createQueue(db, 'mail')]`,
  './collection': `declare const db: Parameters<typeof entry.createCollection>[0]
    export const posts = entry.createCollection(db, 'p/', entry.jsonOf<{ at: number }>(), { indexes: { at: ['at'] } })
    export const [post, { by }] = [posts.get('a'), posts]`,
  './machine': `${machine}
    declare const channel: entry.MachineChannel
    export const { call, query, watch, resolve, isRefusal } = entry.machineClient<typeof tickets>(channel)
    export const [plans, { hold }, parts] = [watch.plan(), call, { ...tickets }]
    export const open = <M extends entry.MachineDefinition>() => ({ ...entry.machineClient<M>(channel) })
    export const context = (given: entry.RuleContext<typeof tickets.state>) => ({ ...given })`,
  './sim': `${machine}
    export const [test, report] = [{ ...entry.testMachine(tickets) }, { ...(await entry.simulate()) }]`
}

const user = new UserDirectory('typescript@5.9')
const { exports, peerDependencies, devDependencies } = JSON.parse(readFileSync('package.json', 'utf8'))
const peers = Object.keys(peerDependencies).filter(name => name in devDependencies)
for (const name of ['@types', 'valibot', ...peers.map(peer => peer.split('/')[0])])
  symlinkSync(resolve('node_modules', name), join(user.path, 'node_modules', name))
const load = createRequire(join(user.path, 'index.js'))
const ts = load('typescript')
const entries = Object.entries(exports).filter(([, { types }]) => types !== undefined)
const declarations = entries.map(([, { types }]) => join(user.path, 'node_modules/stretto', types))
const settings = { strict: true, module: 'nodenext', target: 'esnext', lib: ['esnext'], types: ['node'] }
const compilerOptions = { ...settings, skipLibCheck: true, declaration: true, outDir: 'out' }
user.write('tsconfig.json', JSON.stringify({ compilerOptions, files: ['main.mts'] }))
const { options } = ts.convertCompilerOptionsFromJson(compilerOptions, user.path)
const host = cachingHost()

const faults = entries.flatMap(([name], at) => {
  const specifier = name.replace('.', 'stretto')
  const main = user.write('main.mts', `import * as entry from '${specifier}'\n${resultsOf(specifier)}\n${programs[name] ?? ''}`)
  const program = ts.createProgram([main], options, host)
  const native = spawnSync(process.execPath, [resolve('node_modules/typescript/bin/tsc')], { cwd: user.path, encoding: 'utf8' })
  return [
    ...unexportedTypes(ts, program, declarations[at], declarations).map(text => `no entry exports ${text}`),
    ...ts.getPreEmitDiagnostics(program).map(each => `TypeScript 5.9: ${ts.formatDiagnostic(each, host)}`),
    ...(native.status === 0 ? [] : [`TypeScript 7: ${native.stdout}${native.stderr}`])
  ].map(text => `${specifier}: ${text.trim()}`)
})
assert(faults.length === 0, `export the missing types, as in lib/client/inferred-types.ts:\n${faults.join('\n')}`)
console.log(`the inferred declarations of ${entries.length} entries compile`)

/** Returns statements that export the result of each function and the instance of each class of an entry. */
function resultsOf(specifier) {
  const names = Object.keys(load(specifier)).filter(name => name !== 'default')
  return `declare function resultOf<F>(value: F):
      F extends (...all: never) => infer R ? R : F extends new (...all: never) => infer R ? R : F
    ${names.map(name => `export const ${name}Result = resultOf(entry.${name})`).join('\n')}`
}

/** All programs have the same declarations of Node and of the language, which take most of the time to parse. */
function cachingHost() {
  const plain = ts.createCompilerHost(options)
  const files = new Map()
  const getSourceFile = (name, ...rest) => {
    if (!files.has(name) || !name.includes('node_modules')) files.set(name, plain.getSourceFile(name, ...rest))
    return files.get(name)
  }
  return { ...plain, getSourceFile, getCurrentDirectory: () => user.path }
}
