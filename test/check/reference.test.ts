// The pages of docs/reference have the present texts of the source, leave out no export and no command, and have an
// example for each call. The examples of the client also run.
import { runInThisContext } from 'node:vm'
import { t } from 'tap'
import { SymbolFlags } from 'typescript/unstable/sync'
import { commands } from '../../bin/commands.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import { cmp, op } from '../../lib/index.ts'
import { readDocComment } from '../tools/reference/doc-comment.ts'
import { headingText } from '../tools/reference/headings.ts'
import { anchorOf } from '../tools/reference/markdown.ts'
import { generateReference, readPages } from '../tools/reference/pages.ts'
import { declarationOf, isMethod, PublicApi } from '../tools/reference/public-api.ts'

const api = new PublicApi()
t.teardown(() => api.close())

const current = readPages()
const { pages, headings, explained } = await generateReference(current, api)

t.test('the references are up to date', async t => {
  for (const [path, text] of pages) t.equal(text, current.get(path), `${path}: run npm run reference`)
})

t.test('each export and each of its public members is in the reference', async t => {
  const text = [...pages].flatMap(([path, page]) => (path.startsWith('api/') ? page : [])).join('\n')
  const missing = api.exports.flatMap(({ name, symbol }) => {
    const members = api.membersOf(api.typeOf(symbol))
    const isAlias = (symbol.flags & SymbolFlags.TypeAlias) !== 0
    const hasHeading = headings.some(heading => heading.symbol === symbol)
    // The heading of an alias shows its whole declaration, and so its members.
    const unexplained = isAlias && hasHeading ? [] : members.filter(member => !explained.has(declarationOf(member)))
    // A type of options needs no heading, because the calls that name it list its members.
    const needsHeading = (symbol.flags & SymbolFlags.Value) !== 0 && members.length === 0
    const isNamed = needsHeading ? hasHeading : new RegExp(`\\b${name}\\b`).test(text)
    return [...(isNamed ? [] : [name]), ...unexplained.map(member => `${name}.${member.name}`)]
  })
  t.strictSame([...new Set(missing)], [], 'add each to a page of docs/reference/api, or mark it as @hidden')
  t.ok(api.exports.length > 200)
})

t.test('each call has a description and an example, each type a description, and each option a meaning', async t => {
  const faults = headings.flatMap(({ title, symbol, isCall }) => {
    const { text, examples } = readDocComment(symbol, api.checker)
    return [
      ...(text === '' ? [`${title} has no description`] : []),
      ...(isCall && examples.length === 0 ? [`${title} has no example`] : [])
    ]
  })
  const options = api.exports
    .filter(({ name }) => name.endsWith('Options'))
    .flatMap(({ name, symbol }) =>
      api
        .membersOf(api.typeOf(symbol))
        .filter(option => readDocComment(option, api.checker).text === '')
        .map(option => `${name}.${option.name} has no meaning`)
    )
  t.strictSame([...faults, ...options], [])
})

t.test('each call and type has an anchor of its own', async t => {
  const addresses = headings.map(heading => `${heading.page}#${anchorOf(headingText(heading))}`)
  const sections = [...pages].flatMap(([path, text]) =>
    [...text.matchAll(/^##? (.+)$/gm)].map(([, title]) => `${path}#${anchorOf(title!)}`)
  )
  const taken = addresses.filter((address, at) => addresses.indexOf(address) !== at || sections.includes(address))
  t.strictSame(taken, [])
})

t.test('each command is in the reference', async t => {
  const found = [...pages.get('commands.md')!.matchAll(/^### `stretto (.+)`$/gm)].map(([, name]) => name)
  t.strictSame(
    found,
    commands.filter(({ hidden }) => hidden !== true).map(({ name }) => name)
  )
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
  const calls = ['Client', 'op'].flatMap(name => api.membersOf(api.typeOf(api.find(name).symbol))).filter(isMethod)
  for (const call of calls) {
    // `resolve` needs an error with an unknown outcome.
    if (call.name === 'close' || call.name === 'resolve') continue
    const [example = ''] = readDocComment(call, api.checker).examples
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
