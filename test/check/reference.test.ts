// The pages of docs/reference have the present texts of the source, and an example for each call of
// the client that runs.
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { runInThisContext } from 'node:vm'
import { t } from 'tap'
import { knownOptions } from '../../lib/client/options.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import { cmp, op } from '../../lib/index.ts'
import { withReferences } from '../tools/reference/blocks.ts'
import { ExportedTypes, root } from '../tools/reference/types.ts'

const types = new ExportedTypes()
t.teardown(() => types.close())

const directory = join(root, 'docs/reference')
const pages = new Map(readdirSync(directory).map(name => [name, readFileSync(join(directory, name), 'utf8')]))

t.test('the references are up to date', async t => {
  for (const [name, page] of pages) {
    const made = await withReferences(page, types)
    t.equal(made, page, `${name}: run npm run reference`)
    const tables = made.split('\n\n').filter(block => /^\|.* Meaning \|\n/.test(block))
    t.notMatch(tables.join('\n'), /\| +\|$/m, `${name}: each name has a meaning`)
  }
})

t.test('each call of a client is in the reference, with an example', async t => {
  const page = pages.get('client.md')!
  let calls = 0
  for (const name of ['Client', 'KvCluster', 'Auth', 'Quotas']) {
    for (const { name: call, shape, example } of types.members(name)) {
      if (shape === null) continue
      calls++
      t.ok(page.includes(`| \`${call}(${shape.parameters})\` |`), `${name}.${call} is there`)
      t.match(example ?? '', /\bdb\./, `${name}.${call} has an example`)
    }
  }
  t.ok(calls > 50)
})

t.test('the documented options are those that the client accepts', async t => {
  const calls = [types.function('connect'), ...types.members('Client')]
  // Only `connect` of Node takes the secret, before the options are checked.
  const accepted = {
    connect: [...knownOptions.client, 'peerSecret', 'peerSecretFile', 'tokenFile', 'passwordFile'],
    ...knownOptions
  }
  for (const name of ['connect', 'put', 'delete', 'get', 'getMany', 'range', 'count', 'deleteRange'] as const) {
    const { options } = calls.find(call => call.name === name)!.shape!
    t.strictSame(options.map(option => option.name).toSorted(), accepted[name].toSorted(), name)
  }
})

t.test('the examples run', async t => {
  const store = await startStore({ dataDir: t.testdir({}), listen: '127.0.0.1:0', ballast: '0' })
  t.teardown(() => store.stop())
  const { db } = store
  await db.put('stock', '2')
  await db.put('a', '1')
  await db.put('b', '1')
  const lease = await db.lease({ ttl: 10_000 })
  const scope = { cmp, op, db, id: lease.id }
  for (const { name, shape, example = '' } of types.members('Client')) {
    // `resolve` needs an error with an unknown outcome.
    if (shape === null || name === 'close' || name === 'resolve') continue
    // The example of `watch` needs a change.
    await Promise.all([runExample(example, scope), db.put('config/theme', 'dark')])
    t.pass(example)
  }
})

/** Runs it in an async function. Node 20 has no `using`, and of a stream the first item is enough. */
function runExample(example: string, scope: Readonly<Record<string, unknown>>): Promise<unknown> {
  const [, resource] = /^await using (\w+)/.exec(example) ?? []
  const disposal = resource === undefined ? '' : `\nawait ${resource}[Symbol.asyncDispose]()`
  const body = example.replace('await using', 'const').replace(/(?<=^for await .*)console\.log.*$/, 'break') + disposal
  const run = runInThisContext(`(async ({ ${Object.keys(scope).join(', ')} }) => { ${body} })`)
  return run(scope)
}
