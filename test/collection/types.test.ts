// The compiler refuses mistakes in fields and queries, and its errors say what is wrong.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { API, type Diagnostic } from 'typescript/unstable/sync'

/** Each statement with a part of its error. */
const mistakes = [
  ["await by.status.count({ where: { status: 'opne' } })", '"opne"'],
  ["await by.status.count({ where: { status: 'open', id: '1' } })", '`where` takes the first fields'],
  ['await by.status.count({ where: { priority: 1 } })', '`where` takes the first fields'],
  ["await by.tag.count({ where: { tags: 'a', due: '2030-01-07' } })", 'a value of its type'],
  ["await by.status.count({ where: { status: 'open', owner: 'ada' } })", "'owner' does not exist"],
  ['await by.status.count({ bounds: { priority: { gt: 1 } } })', "'where' is missing"],
  [
    "await by.status.count({ where: { status: 'open' }, bounds: { priority: { startsWith: '1' } } })",
    "'string' is not assignable"
  ],
  ['await by.tag.page({ limit: 1 })', "'where' is missing"],
  ["await by.status.get({ status: 'open', priority: 1, id: '1' })", "'get' does not exist"],
  ['await by.owner.get({ owner: null })', "'null' is not assignable"],
  ["await by.slot.get({ id: '1' })", "'tags' is missing"],
  ['await by.other.count()', "'other' does not exist"],
  ["createCollection(db, 't/', Ticket, { indexes: { x: ['stauts'] } })", 'Did you mean \'"status"\''],
  ["createCollection(db, 't/', Ticket, { indexes: { x: [['a.c']] } })", 'no plain value at a.c'],
  ["createCollection(db, 't/', Ticket, { indexes: { x: ['tags'] } })", '\'"tags"\' is not assignable'],
  [
    "createCollection(db, 't/', Ticket, { indexes: { x: ['id', '-plan'] } })",
    'the schema has a default for plan, so the index'
  ],
  [
    "createCollection(db, 't/', Ticket, { unique: { x: [{ field: 'address.city' }] } })",
    'address.city, so the index needs it too: write { field, default }, with null for a generated value'
  ],
  [
    "createCollection(db, 't/', Ticket, { indexes: { x: [{ field: 'plan', default: 'gold' }] } })",
    'the default of plan is not a value'
  ],
  [
    "createCollection(db, 't/', Ticket, { indexes: { x: { fields: ['id'], only: { plan: ['free'] } } } })",
    'the schema has a default for plan, so the condition'
  ],
  ["createCollection(db, 't/', Ticket, { indexes: { x: { fields: ['id'], only: { status: ['opne'] } } } })", '"opne"'],
  [
    "createCollection(db, 't/', Ticket, { indexes: { x: { fields: ['id'], only: { id: '1', stauts: ['open'] } } } })",
    'no plain value at stauts'
  ],
  ["createCollection(db, 't/', Ticket, { indexes: { x: ['billing.ctiy'] } })", 'no plain value at billing.ctiy'],
  [
    "createCollection(db, 't/', Ticket, { indexes: { x: ['items[].sku.length'] } })",
    'no plain value at items.sku.length'
  ],
  [
    "createCollection(db, 't/', jsonOf<{ a: { b: number[] } }>(), { indexes: { x: ['a.b.0'] } })",
    'no plain value at a.b.0'
  ],
  [
    "createCollection(db, 't/', Ticket, { indexes: { x: { fields: ['id'], only: { 'billing.city': 1 } } } })",
    'a value that billing.city cannot have'
  ],
  ["await by.status.count({ where: { status: oneOf(['opne']) } })", '"opne"'],
  ["await by.status.count({ where: { status: allOf(['open']) } })", '"allOf"'],
  ["await by.status.count({ filter: { stauts: 'open' } })", "'stauts' does not exist"],
  ["await by.status.count({ filter: { tags: 'a' } })", "'tags' does not exist"],
  ["await by.status.count({ filter: { 'items[].sku': 1 } })", 'is not assignable'],
  ["await by.status.count({ filter: { plan: 'free' } })", 'the schema has a default for plan, so the filter'],
  ["await by.status.count({ filter: { 'address.city': oneOf(['Bern']) } })", 'default'],
  ["await by.status.count({ filter: { priority: within({ gt: '1' }) } })", "'string' is not assignable"],
  ["await by.status.count({ filter: { priority: within({ startsWith: '1' }) } })", "'string' is not assignable"],
  ['await by.status.count({ filter: { priority: within({ gt: 1, let: 5 }) } })', "to type 'never'"],
  ["await by.status.groups({ where: { stauts: 'open' }, limit: 1 })", "'stauts' does not exist"],
  ["await by.status.groups({ where: { status: 'open', owner: 'a' }, limit: 1 })", "'owner' does not exist"],
  ["await by.status.groups({ by: ['owner'] })", 'No overload matches'],
  ["await by.status.groups({ sum: 'priority' })", 'No overload matches'],
  ["await by.status.count({ where: { status: noneOf(['open']) } })", '"noneOf"'],
  ["await by.status.count({ filter: { status: noneOf(['opne']) } })", '"opne"'],
  ['by.status.matching({ priority: 1 })', "'status' is missing"],
  ['by.owner.matching({ owner: null })', "'null' is not assignable"],
  ["await tickets.deleteWith('1', [by.owner])", "'Matching'"],
  ["await by.status.sum('id')", '"priority"'],
  ["await by.status.groups({ limit: 1, ordreBy: 'count' })", "'ordreBy' does not exist"],
  ['by.status.live({ offset: 1 })', "'offset' does not exist"],
  ['await plain.by.id.get({ id: 1 })', "'number' is not assignable"],
  ["await plain.put('a', 1)", "'number' is not assignable"],
  ["await untyped.by.x.count({ where: { 'a.b': { gt: '' } } })", "'gt' does not exist"]
] as const

function wholeText({ text, messageChain = [] }: Diagnostic): string {
  return [text, ...messageChain.map(wholeText)].join('\n')
}

void t.test('each mistake gives one error, and the other calls give none', async t => {
  const root = process.cwd()
  const config = join(root, 'tsconfig.mistakes.json')
  const file = join(root, 'test/collection/typed-calls.ts')
  const inMemory = new Map([
    [config, JSON.stringify({ extends: './tsconfig.json', include: ['lib/**/*.d.ts'], files: [file] })],
    [file, readFileSync(file, 'utf8') + mistakes.map(([statement]) => statement).join('\n')]
  ])
  const fs = {
    readFile: (path: string) => inMemory.get(path),
    fileExists: (path: string) => inMemory.has(path) || undefined
  }
  const api = new API({ cwd: root, fs })
  t.teardown(() => api.close())
  const { program } = api.updateSnapshot({ openProjects: [config] }).getProject(config)!
  const errors = program.getSemanticDiagnostics(file).map(wholeText)
  t.equal(errors.length, mistakes.length)
  for (const [at, [statement, text]] of mistakes.entries()) t.match(errors[at], text, statement)
})
