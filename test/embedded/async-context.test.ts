// Each place where stretto calls the application's code, and the `AsyncLocalStorage` that this code sees there.
// Code that runs for a call sees the context of that call, and all other code sees that of the start.
import { AsyncLocalStorage } from 'node:async_hooks'
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { type Client, connect, op } from '../../lib/client/client.ts'
import { createCollection } from '../../lib/collection/collection.ts'
import { jsonClient, jsonMachine, startNode, startStore } from '../../lib/embedded/embed.ts'
import { defineMachine, effect, machineClient, timer } from '../../lib/machine/machine.ts'
import { silentLog } from '../../lib/node/run/log.ts'
import { createQueue } from '../../lib/queue/queue.ts'
import { awaited, until } from '../helpers/time/awaited.ts'

const contexts = new AsyncLocalStorage<string>()
// While it is enabled, all promises of the process are slower.
t.teardown(() => contexts.disable())
const here = (): string => contexts.getStore() ?? 'none'
const requests = ['ada', 'bob', 'cyd']
const terms = { id: 'n1', listen: '127.0.0.1:0', ballast: '0' }

/** Each value that they decode is the context that they see. */
const encoding = { encode: (text: string) => Buffer.from(text), decode: here }
const validate = (value: unknown) => ({ value: { name: (value as { name: string }).name, seen: here() } })
const schema = { '~standard': { version: 1, vendor: 'test', validate } } as const

async function first<T>(items: AsyncIterable<T>, isWanted = (_item: T) => true): Promise<T> {
  for await (const item of items) if (isWanted(item)) return item
  throw new Error('the stream has ended')
}

/** Resolves with the context in which the function that `use` gets is called. */
const seenBy = (use: (note: () => void) => unknown): Promise<string> =>
  new Promise((resolve, reject) => void Promise.resolve(use(() => resolve(here()))).catch(reject))

function partsOf(db: Client) {
  const items = createCollection(db, 'items/', schema, { indexes: { name: ['name'] } })
  return { db, values: db.sub('values/', encoding), items, where: { name: 'lamp' } }
}

/** All requests use the key `shared`, so that they share batches and subscriptions. Each has its name as a key too. */
const calls: Record<string, (parts: ReturnType<typeof partsOf>, own: string) => Promise<unknown>> = {
  get: async ({ values }) => (await values.get('shared'))?.value,
  getMany: async ({ values }) => (await values.getMany(['shared']))[0]?.value,
  read: async ({ values }) => (await values.read('shared')).entry?.value,
  range: async ({ values }) => (await first(values.range())).value,
  page: async ({ values }) => (await values.page({ limit: 1 })).entries[0]?.value,
  history: async ({ values }) => (await first(values.history('shared'))).entry.value,
  'previous of put': async ({ values }) => (await values.put('shared', '', { previous: true })).previous?.value,
  'previous of delete': async ({ values }, own) => {
    await values.put(own, '')
    return (await values.delete(own, { previous: true })).previous?.value
  },
  'current of a failed condition': ({ values }) =>
    values.put('shared', '', { ifRevision: 0 }).catch((error: { current: { value: string } }) => error.current.value),
  txn: async ({ values }) => (await values.txn().then(op.get('shared')).commit()).responses[0]?.value,
  'contended update': async ({ values }) => {
    const seen = new Set<string | null>()
    const change = (value: string | null): string => (seen.add(value).add(here()), '')
    await Promise.all([values.update('shared', change), values.update('shared', change)])
    return [...seen].join()
  },
  'contended transact': async ({ values }) => {
    const seen = new Set<string | undefined>()
    const run = () =>
      values.transact(async tx => {
        seen.add(here()).add((await tx.get('shared'))?.value)
        tx.put('shared', here())
      })
    await Promise.all([run(), run(), run()])
    return [...seen].join()
  },
  watch: async ({ values }) => {
    const watch = values.watch({ prefix: 'shared' })
    await watch.ready()
    const [batch] = await Promise.all([first(watch, ({ changes }) => changes.length > 0), values.put('shared', '')])
    return batch.changes[0]?.entry.value
  },
  'entries of a mirror': async ({ values }) => {
    await using mirror = await values.mirror()
    return mirror.get('shared')?.value
  },
  'listener of a mirror': async ({ values }) => {
    await using mirror = await values.mirror()
    return await seenBy(note => (mirror.on('change', note), values.put('shared', '')))
  },
  'leader of an election': async ({ values }, own) => {
    const election = values.election(own)
    await election.campaign('')
    return (await election.leader())?.value
  },
  'body of a contended withLock': ({ db }) => db.withLock('shared', here),
  'listener of a lock that ends': async ({ db }, own) => {
    const lock = await db.lock(own)
    return seenBy(note => {
      lock.signal.addEventListener('abort', note)
      return contexts.run('another request', () => lock.release())
    })
  },
  'get of a collection': async ({ items }) => (await items.get('lamp'))?.value.seen,
  'page of an index': async ({ items, where }) =>
    (await items.by.name.page({ where, limit: 1 })).entries[0]?.value.seen,
  'range of an index': async ({ items, where }) => (await first(items.by.name.range({ where }))).value.seen,
  'live query': async ({ items, where }) => (await first(items.by.name.live({ where }))).entries[0]?.value.seen,
  'data of a job': async ({ db }, own) => {
    const queue = createQueue(db, 'idle', encoding)
    await queue.add('', { id: own })
    return (await queue.get(own))?.data
  },
  'all functions of a worker': async ({ db }, own) => {
    const queue = createQueue(db, own, encoding)
    const seen = new Set<string>()
    const note = (): number => (seen.add(here()), 1)
    await contexts.run('a producer', () => Promise.all([queue.add(''), queue.add('')]))
    const handler = ({ data }: { data: string }): never => {
      seen.add(data).add(here())
      throw new Error('the job fails')
    }
    const worker = queue.work(handler, { attempts: 2, backoff: note, onError: note, onDead: note })
    await until('the jobs are dead', async () => (await queue.counts()).dead === 2)
    await worker.stop()
    return [...seen].join()
  },
  'handler after one that has entered a context': async ({ db }, own) => {
    const queue = createQueue(db, `entering-${own}`, 'utf8')
    const seen: string[] = []
    await Promise.all([queue.add(''), queue.add('')])
    const worker = queue.work(() => (seen.push(here()), contexts.enterWith('a job')), { concurrency: 2 })
    await until('the jobs have run', () => seen.length === 2)
    await worker.stop()
    return seen[1]
  }
}

for (const kind of ['connect', 'startStore'] as const) {
  t.test(`code that runs for a call of a client of ${kind} sees the context of that call`, async t => {
    const store = await startStore({ ...terms, dataDir: t.testdir({}), thread: false, timeout: '60s' })
    const db = kind === 'connect' ? connect(store.address, { timeout: '60s' }) : store.db
    t.teardown(() => db.close().then(() => store.stop()))
    const parts = partsOf(db)
    await contexts.run('the first request', async () => {
      await parts.values.put('shared', '')
      await parts.items.put('lamp', { name: 'lamp', seen: '' })
    })
    for (const [place, call] of Object.entries(calls)) {
      const seen = Promise.all(requests.map(name => contexts.run(name, call, parts, name)))
      t.strictSame(await awaited(place, seen), requests, place)
    }
  })
}

t.test('the connection of a client has the context of connect, and not that of its first call', async t => {
  const store = await startStore({ ...terms, dataDir: t.testdir({}), thread: false, log: silentLog })
  const db = contexts.run('the start', () => connect(store.address, { token: 'unknown', timeout: '60s' }))
  t.teardown(() => db.close().then(() => store.stop()))
  const warning = seenBy(note => t.capture(process, 'emitWarning', note))
  await contexts.run('the first request', () => db.put('a', '1'))
  t.equal(await awaited('the warning of the ignored login', warning), 'the start')
})

/** The contexts that each place has seen, and a log that is one of those places. */
function observer(t: Test) {
  const seen: Record<string, Set<string>> = {}
  const note = (place: string, caller?: string): void => {
    // A node may answer a query of its own process within the call.
    if (here() !== caller) seen[place] = (seen[place] ?? new Set()).add(here())
  }
  const log = { info: () => note('log'), warn: () => note('log'), error: () => note('log') }
  const check = (start: string, places: readonly string[]): void =>
    void t.strictSame(seen, Object.fromEntries(places.map(place => [place, new Set([start])])), start)
  return { seen, note, log, check }
}

t.test('each of two nodes runs its machine, its tasks and its log in the context of its own start', async t => {
  const directory = t.testdir({})
  const startDefined = async ({ note, log }: ReturnType<typeof observer>, mail: () => void) => {
    const machine = defineMachine({
      state: { mail: effect<string>(), remind: timer() },
      commands: {
        order({ state }, name: string) {
          note('command')
          state.mail(name)
          state.mail(name)
          state.remind.after(name, 1)
        }
      },
      queries: { orders: (_, asker: string) => note('query', asker) },
      timers: { remind: () => note('timer') },
      results: { mail: () => note('result') }
    })
    const node = await startNode({ ...terms, dataDir: join(directory, 'defined'), log, machine, effects: { mail } })
    const { call, query } = machineClient<typeof machine>(node)
    return { node, write: call.order, read: (options: object) => query.orders(here(), options) }
  }
  const startDeterministic = async ({ note, log }: ReturnType<typeof observer>, mail: () => void) => {
    const rules = {
      apply(
        name: string,
        { state }: { state: { mail(name: string): void; remind: { after(name: string, ms: number): void } } }
      ) {
        note('command')
        state.mail(name)
        state.mail(name)
        state.remind.after(name, 1)
      },
      query: (asker: string) => note('query', asker),
      save: () => null,
      load: () => {}
    }
    const state = { mail: effect<string>(), remind: timer() }
    const machine = jsonMachine(rules, {
      state,
      timers: { remind: () => note('timer') },
      results: { mail: () => note('result') }
    })
    const node = await startNode({ ...terms, dataDir: join(directory, 'json'), log, machine, effects: { mail } })
    const client = jsonClient<{ apply(name: string): void; query(asker: string): void }>(node)
    return {
      node,
      write: (name: string) => client.propose(name),
      read: (options: object) => client.query(here(), options)
    }
  }
  const runs = [startDefined, startDeterministic].map(async start => {
    const observed = observer(t)
    let mails = 0
    const mail = (): void => {
      observed.note('effect')
      contexts.enterWith('an effect')
      mails++
    }
    const { node, write, read } = await contexts.run(start.name, start, observed, mail)
    t.teardown(() => node.stop())
    await node.ready()
    const request = async (name: string) => {
      await write(name)
      await Promise.all([read({}), read({ consistency: 'stale' })])
    }
    await Promise.all(requests.map(name => contexts.run(name, request, name)))
    await until(
      'the tasks have run',
      () => mails === 2 * requests.length && 'timer' in observed.seen && 'result' in observed.seen
    )
    observed.check(start.name, ['log', 'command', 'query', 'timer', 'effect', 'result'])
  })
  await Promise.all(runs)
})

t.test('a step that follows up on the turn of another node keeps the context of its own', async t => {
  const [one, other] = ['one', 'other'].map(name => contexts.run(name, realEnv))
  const seen = (schedule: (step: () => void) => unknown) => contexts.run('a request', seenBy, schedule)
  t.equal(await seen(note => one!.defer(() => other!.soon!(note))), 'other')
  await seen(note => one!.defer(() => (contexts.enterWith('a rule'), note())))
  t.equal(await seen(note => one!.after(1, note)), 'one', 'no step changes the context of the start')
})

for (const thread of [false, true]) {
  t.test(`the log and the listeners of a store with thread: ${thread} see the context of the start`, async t => {
    const { note, log, check, seen } = observer(t)
    const store = await contexts.run('the start', () => startStore({ ...terms, dataDir: t.testdir({}), thread, log }))
    t.teardown(() => store.stop())
    await contexts.run('a request', async () => {
      store.on('leader', () => note('leader'))
      await store.db.auth.addRole('audited', { timeout: '60s' })
    })
    await until('the leader is known', () => 'leader' in seen)
    check('the start', ['log', 'leader'])
  })
}
