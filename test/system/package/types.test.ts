// The types of the packed package as users compile them: options declared before, and exports that are inferred, in
// each module setting.
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { t } from 'tap'
import { FreshProject } from '../../helpers/package/fresh-project.ts'

const compiler = fileURLToPath(new URL('../../../node_modules/typescript/bin/tsc', import.meta.url))
const project = await FreshProject.create(t, ['@types/node', 'valibot'])

/** With `declaration`, the compiler refuses an inferred type that nobody can import. */
const program = `import { connect, type Client, type ClientOptions, type StandardSchema, type Store } from 'stretto'
import { allOf, createCollection, jsonOf, oneOf, within } from 'stretto/collection'
import { startStore, type StoreOptions } from 'stretto/node'
function clientOptions(): ClientOptions<string> {
  return { name: 'billing', timeout: '2s' }
}
export const db: Client<string> = connect(['127.0.0.1:7001'], clientOptions())
const storeOptions: StoreOptions = { id: 'n1', dataDir: 'data' }
export const store = startStore(storeOptions)
export function open<V>(options: ClientOptions<V>): Client<V> {
  return connect(['127.0.0.1:7001'], options)
}
export const visit = (db: Client) => db.increment('visits')
export const { cluster, auth, quotas, leases } = db
export const [members, range, watch, namespace, txn] = [cluster.members(), db.range(), db.watch(), db.sub('a/', 'utf8'), db.txn()]
export const [lock, election, semaphore] = [db.lock('a'), db.election('a'), db.semaphore('a', 1)]
export const status = store.then(each => each.status())

// The input of this schema is wider than its output, as with z.coerce.date().
declare const Ticket: StandardSchema<{ createdAt: unknown }, { createdAt: Date }>
export const tickets: Store<{ createdAt: Date }> = db.sub('tickets/', Ticket)
export function table<T>(rows: Store<T>, keyOf: (row: T) => string) {
  return { rows, archive: rows.namespace('old/'), save: (row: T) => rows.transact(tx => tx.put(keyOf(row), row)) }
}
export const spelledOut = <T,>(short: Store<T>, long: Store<T, T>): [Store<T, T>, Store<T>] => [short, long]
export const byDate = table(db.sub('tickets/', Ticket), ticket => ticket.createdAt.toISOString())
export const acceptsNumber: { createdAt: 1 } extends Parameters<typeof byDate.rows.put>[1] ? true : false = false

export const posts = createCollection(db, 'posts/', jsonOf<{ tags: string[]; at: number }>(), { indexes: { tag: ['tags[]', 'at'] } })
declare const User: StandardSchema<{ name: string; plan?: string }, { name: string; plan: string; home: { city: string } }>
export const users = createCollection(db, 'users/', User, { unique: { name: ['name'] } })
export const untyped = createCollection(db, 'untyped/', 'json', { indexes: { a: [{ field: 'a', type: 'date' }, '-b'] } })
export const [byName, inTransaction] = [users.by.name, db.transact(tx => tx.in(users.by.name))]
export const conditions = [oneOf(['a']), allOf(['a']), within({ gt: 1 }), within({ startsWith: 'a' }, { ignoreCase: true })] as const
export const [groups, liveGroups] = [posts.by.tag.groups({ limit: 1 }), posts.by.tag.liveGroups({ limit: 1 })]
export const groupsInTransaction = db.transact(tx => tx.in(posts.by.tag).groups({ limit: 1 }))
`
const settings = [
  { module: 'nodenext' },
  { module: 'node16' },
  { module: 'esnext', moduleResolution: 'bundler' },
  { module: 'commonjs', moduleResolution: 'bundler' }
]

for (const setting of settings) {
  t.test(`the types compile with module ${setting.module}`, async t => {
    project.write('main.mts', program)
    const strict = { strict: true, exactOptionalPropertyTypes: true, skipLibCheck: false, declaration: true }
    const compilerOptions = { ...strict, target: 'es2022', types: ['node'], outDir: 'out', ...setting }
    const config = JSON.stringify({ compilerOptions, files: ['main.mts'] })
    t.equal(await project.run(compiler, '-p', project.write(`tsconfig.${setting.module}.json`, config)), '')
  })
}

// `.ci/jobs/declarations.mjs` tries each entry in this way, and also with an older compiler.
t.test('a program that imports only stretto/machine can export its machine and its calls', async t => {
  const calls = `import { type MachineChannel, machineClient } from 'stretto/machine'
    export const open = (channel: MachineChannel) => ({ ...machineClient<typeof tickets>(channel) })
    export const scores = table<{ at: Date; owner?: { id: bigint } }, [string, number]>().indexed({
      indexes: { owner: ['owner.id', '-at'] }, unique: { number: ['@key.1'] }
    })
    export const board = defineMachine({
      state: { scores }, commands: {}, queries: { top: ({ state }) => state.scores.by.owner.page({ limit: 1 }) }
    })
    export const { by, page } = scores.handle!
    export const { list, count } = by.owner
    type Accepts<Query> = Query extends Parameters<typeof list>[0] ? true : false
    export const right: Accepts<{ where: { 'owner.id': null }; bounds: { at: { gt: Date } } }> = true
    export const wrong: Accepts<{ where: { at: Date } } | { where: { 'owner.id': 1 } } | { bounds: { at: {} } }>[] extends false[] ? 1 : 0 = 1`
  project.write('machine.mts', readFileSync('examples/tickets/machine.ts', 'utf8') + calls)
  const compilerOptions = { strict: true, skipLibCheck: true, declaration: true, module: 'nodenext', types: ['node'] }
  const config = JSON.stringify({ compilerOptions, files: ['machine.mts'] })
  t.equal(await project.run(compiler, '-p', project.write('tsconfig.machine.json', config)), '')
})
