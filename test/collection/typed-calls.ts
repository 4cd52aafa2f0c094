// Calls that the compiler accepts. `types.test.ts` compiles this file with mistakes added, and nothing runs it.
import * as v from 'valibot'
import {
  allOf,
  type Collection,
  createCollection,
  jsonOf,
  noneOf,
  oneOf,
  within
} from '../../lib/collection/collection.ts'
import type { Client, Store } from '../../lib/index.ts'

declare const db: Client

const Ticket = v.object({
  id: v.string(),
  status: v.picklist(['open', 'closed']),
  priority: v.number(),
  urgent: v.boolean(),
  due: v.date(),
  owner: v.optional(v.string()),
  plan: v.optional(v.picklist(['free', 'paid']), 'free'),
  tags: v.optional(v.array(v.string()), []),
  address: v.optional(v.object({ city: v.string() }), { city: 'Bern' }),
  billing: v.optional(v.object({ city: v.string() })),
  items: v.array(v.object({ sku: v.string() })),
  labels: v.record(v.string(), v.string()),
  'a.b': v.number()
})
type Ticket = v.InferOutput<typeof Ticket>

const tickets = createCollection(db, 'tickets/', Ticket, {
  indexes: {
    status: ['status', '-priority', 'id'],
    tag: ['tags[]', '-due'],
    sku: ['items[].sku', 'billing.city', 'urgent', 'labels.colour', ['a.b']],
    plan: [
      { field: 'plan', default: 'free' },
      { field: 'address.city', default: 'Bern' }
    ]
  },
  unique: {
    owner: [{ field: 'owner', ignoreCase: true }],
    slot: {
      fields: ['id', 'tags[]'],
      only: { status: ['open'], urgent: true, plan: { values: ['paid'], default: 'free' } }
    }
  }
})
const { by } = tickets
const query = { where: { status: 'open' }, bounds: { priority: { gte: 3 } } } as const

export const store: Store<Ticket, v.InferInput<typeof Ticket>, never> = tickets
export const collection: Collection<Ticket, v.InferInput<typeof Ticket>> = tickets
export const found: (Ticket | undefined)[] = [
  (await by.status.page({ ...query, limit: 20, cursor: null })).entries[0]?.value,
  (await by.owner.get({ owner: 'ada' }))?.value,
  (await by.status.live(query).next()).value?.entries[0]?.value,
  (await db.transact(tx => tx.in(by.slot).get({ id: '1', tags: 'a' })))?.value,
  (await db.transact(tx => tx.in(tickets).get('1')))?.value
]
await by.status.count()
await by.status.count({ bounds: { status: { startsWith: 'o' } } })
await by.owner.count({ where: { owner: null } })
await by.tag.count({ where: { tags: 'a' }, bounds: { due: { lt: new Date(), startsWith: '2026' } } })
await by.sku.count({
  where: { 'items.sku': 'a', 'billing.city': null, urgent: true, 'labels.colour': 'red', 'a.b': 1 }
})

declare const ids: string[]
const { previous } = await by.status.page({
  where: { status: oneOf(['open']) },
  limit: 9,
  offset: 9,
  total: { upTo: 99 }
})
await by.tag.page({ where: { tags: allOf(ids) }, limit: 9, before: previous, partial: true })
await by.status.count({
  filter: {
    id: oneOf(ids, { ignoreCase: true }),
    priority: within({ gte: 1, lt: 2 }),
    due: within({ gte: '2030-01-07', lt: new Date() }, { type: 'date' }),
    owner: within({ startsWith: 'a' }),
    plan: oneOf(['paid'], { default: 'free' }),
    'tags[]': allOf(['a', 'b']),
    'items[].sku': 'a',
    status: noneOf(['closed']),
    'billing.city': null,
    'labels.colour': 'red'
  }
})
export const sum: number = await db.transact(tx => tx.in(by.status).sum('priority', { where: { status: 'open' } }))
export const status: 'open' | 'closed' = (await by.status.groups({ sum: 'priority', limit: 1 }))[0]!.value
export const priority: number = (await by.status.groups({ where: { status: 'open' }, limit: 1 }))[0]!.value
export const tag: string = (await by.tag.liveGroups({ filter: { urgent: true }, limit: 1 }).next()).value!.groups[0]!
  .value
export const owner: string | null = (await by.owner.groups({ limit: 1 }))[0]!.value
export const due: string = (await by.tag.groups({ where: { tags: 'a' }, limit: 1 }))[0]!.value
export const pair: [number, 'open' | 'closed'] = (await by.status.groups({ ...query, by: ['priority', 'status'] }))[0]!
  .value
export const day: [string] = (await db.transact(tx => tx.in(by.tag).groups({ where: { tags: 'a' }, by: ['due'] })))[0]!
  .value

const owned = by.owner.matching(
  { owner: 'ada' },
  {
    dependants: ({ value: { status, priority } }) => [by.status.matching({ status, priority })],
    onDelete: (tx, { value }) => tx.in(tickets).delete(value.id)
  }
)
await tickets.deleteWith('1', [owned], { atomic: false, onDelete: (_, { value }) => value.due.getTime() })

createCollection(db, 't/', Ticket, {})

const untyped = createCollection(db, 'u/', 'json', { indexes: { x: { fields: ['a.b', '-c'], only: { d: [1] } } } })
await untyped.by.x.count({ where: { 'a.b': 1 }, bounds: { c: { startsWith: 'a' } } })

interface Tree {
  readonly name: string
  readonly parent?: Tree
}
const trees = createCollection<Tree>(db, 'trees/', 'json', { unique: { name: ['parent.name', 'name'] } })
export const tree: Tree | undefined = (await trees.by['name']!.get({ 'parent.name': 'a', name: 'b' }))?.value

const plain = createCollection(db, 'p/', jsonOf<Ticket>(), { unique: { id: ['id'] } })
export const plainStore: Store<Ticket, Ticket, never> = plain
export const plainTicket: Ticket | undefined = (await plain.by.id.get({ id: 'a' }))?.value

const Member = v.object({
  subscription: v.nullable(v.object({ status: v.optional(v.string(), 'active') })),
  trial: v.optional(v.object({ terms: v.object({ days: v.optional(v.number(), 30) }) })),
  joinedAt: v.optional(v.date(), () => new Date())
})
createCollection(db, 'm/', Member, {
  indexes: {
    plain: ['subscription.status', 'trial.terms.days', '-joinedAt'],
    repeated: [
      { field: 'subscription.status', default: 'active' },
      { field: 'joinedAt', default: new Date(0) }
    ],
    active: { fields: ['joinedAt'], only: { 'subscription.status': ['active', null] } }
  }
})

/** It has ten billion paths of five steps. */
interface Linked extends Record<`link${Digit}${Digit}`, Linked | string | null> {}
type Digit = 0 | 1 | 2 | 3 | 4 | 5 | 6 | 7 | 8 | 9
const linked = createCollection(db, 'l/', jsonOf<Linked>(), { indexes: { far: ['link00', '-link01.link02.link03'] } })
await linked.by.far.count({ filter: { link00: 'a', 'link01.link02.link03': 'a' } })
createCollection(db, 'r/', jsonOf<Record<string, { n: number }>>(), {
  indexes: { x: { fields: ['a.n'], only: { 'b.n': 1 } } }
})
