// No function of the application ends the process, whether it throws or rejects, and no such failure goes unnoticed.
//
// An uncaught exception or an unhandled rejection fails the test in which it occurs.
import { type Test, t } from 'tap'
import { SessionStore } from '../../../lib/adapters/express-session.ts'
import { KeyvStore } from '../../../lib/adapters/keyv/keyv.ts'
import { RevalidatedTags } from '../../../lib/adapters/next/revalidated-tags.ts'
import { createAdapter } from '../../../lib/adapters/socket.io/socket.io.ts'
import { strettoDriver } from '../../../lib/adapters/unstorage/unstorage.ts'
import { type Client, connect } from '../../../lib/client/client.ts'
import { jsonMachine, type MemoryMachine, startNode } from '../../../lib/embedded/embed.ts'
import { createQueue, type WorkerOptions } from '../../../lib/queue/queue.ts'
import { startInstance } from '../../helpers/adapters/socket-instances.ts'
import { collectWarnings } from '../../helpers/adapters/warnings.ts'
import { startClients } from '../../helpers/client/single-node-store.ts'
import { until } from '../../helpers/time/awaited.ts'

/** Fits every signature, as an async function does in JavaScript. */
type Failing = () => never

interface Fixture {
  readonly t: Test
  readonly db: Client
  readonly name: string
  readonly fail: Failing
  /** Takes an error that has reached the application. */
  readonly notice: (error: unknown) => void
}

const throwing = (thrown: unknown) => (): never => {
  throw thrown
}
const rejecting = (reason: unknown) => (() => Promise.reject(reason)) as Failing
/** An object without a prototype cannot be converted to a string. */
const failures: Readonly<Record<string, Failing>> = {
  'throws an error': throwing(new Error('broken')),
  'throws null': throwing(null),
  'throws a bare object': throwing(Object.create(null)),
  'rejects with an error': rejecting(new Error('broken')),
  'rejects with a bare object': rejecting(Object.create(null))
}

const bytes = new Uint8Array(1)
const nothing = (): void => {}

async function runJob({ t, db, name }: Fixture, handler: () => unknown, options: WorkerOptions): Promise<void> {
  const queue = createQueue(db, name)
  const worker = queue.work(handler, { attempts: 1, ...options })
  t.teardown(() => worker.stop())
  await queue.add(1)
  await until('the death of the job', async () => (await queue.counts()).dead === 1)
}

async function startMachine({ t, notice }: Fixture, machine: MemoryMachine) {
  const node = await startNode({ id: 'n1', listen: '127.0.0.1:0', dataDir: t.testdir({}), ballast: '0', machine })
  t.teardown(() => node.stop())
  return node.on('ended', notice)
}

const machine = { apply: nothing, query: () => bytes, save: () => bytes, load: nothing }

/** Calls a machine with one failing method. The command may wait for a node that has ended. */
function machinePlaces(kind: string, wrap: (methods: typeof machine) => MemoryMachine) {
  const use = (method: keyof typeof machine) => async (fixture: Fixture) => {
    const node = await startMachine(fixture, wrap({ ...machine, [method]: fixture.fail }))
    const called = method === 'query' ? node.query('1') : node.propose('1', { timeout: 300 })
    await called
  }
  return Object.fromEntries(Object.keys(machine).map(method => [`${method} of ${kind}`, use(method as 'apply')]))
}

/** Each row hands `fail` to stretto, and makes it call the function. A rejection of the row counts as noticed. */
const places: Readonly<Record<string, (fixture: Fixture) => Promise<unknown>>> = {
  'body of transact': ({ db, fail }) => db.transact(fail),
  'change of update': ({ db, name, fail }) => db.update(name, fail),
  'body of withLock': ({ db, name, fail }) => db.withLock(name, fail),
  encode: ({ db, name, fail }) => db.sub(name, { encode: fail, decode: nothing }).put('k', undefined),
  async 'decode for get'({ db, name, fail }) {
    await db.put(`${name}k`, '')
    await db.sub(name, { encode: () => bytes, decode: fail }).get('k')
  },
  async 'decode for a watch'({ db, name, fail }) {
    const watch = db.sub(name, { encode: () => bytes, decode: fail }).watch()
    await db.put(`${name}k`, '')
    for await (const _ of watch) break
  },
  async 'decode for a range'({ db, name, fail }) {
    await db.put(`${name}k`, '')
    await db
      .sub(name, { encode: () => bytes, decode: fail })
      .range()
      .toArray()
  },
  'validate of a schema': ({ db, name, fail }) =>
    db.sub(name, { '~standard': { version: 1, vendor: 'test', validate: fail } }).put('k', 1),
  async 'change listener of a mirror'({ db, name, fail }) {
    const mirror = (await db.mirror({ prefix: name })).on('change', fail)
    await db.put(name, '')
    await until('the end of the mirror', () => {
      try {
        return mirror.size < 0
      } catch {
        return true
      }
    })
  },
  async 'error listener of a mirror'({ db, name, fail }) {
    const mirror = await db.sub(name, 'json').mirror()
    mirror.on('error', fail)
    await db.put(`${name}k`, 'no JSON')
  },
  async 'error listener of a mirror that skips values'({ t, db, name, fail }) {
    await db.put(`${name}k`, 'no JSON')
    const mirror = await db.sub(name, 'json').mirror({ undecodable: 'skip' })
    t.teardown(() => mirror.close())
    mirror.on('error', fail)
    await db.put(`${name}l`, 'no JSON')
    await db.put(`${name}m`, '1')
    await until('the next value', () => mirror.get('m') !== null)
  },
  'handler of a job': fixture => runJob(fixture, fixture.fail, {}),
  onError: fixture => runJob(fixture, rejecting(new Error('away')), { onError: fixture.fail }),
  backoff: fixture =>
    runJob(fixture, rejecting(new Error('away')), { attempts: 2, backoff: fixture.fail, onError: nothing }).then(
      async () =>
        fixture.notice((await createQueue(fixture.db, fixture.name).dead()).jobs[0]!.error!.match(/backoff failed/)![0])
    ),
  async 'body of job.complete'({ t, db, name, fail }) {
    const queue = createQueue(db, name)
    const worker = queue.work(job => void job.complete(fail), { attempts: 1 })
    t.teardown(() => worker.stop())
    await queue.add(1)
  },
  'callback of the session store': async ({ db, name, fail }) => new SessionStore(db).get(name, fail),
  async 'listener of Keyv'({ fail }) {
    const closed = connect(['127.0.0.1:1'])
    await closed.close()
    await new KeyvStore(closed).on('error', fail).get('k').catch(nothing)
  },
  async 'watcher of unstorage'({ t, db, name, fail }) {
    const driver = strettoDriver({ db, prefix: name })
    t.teardown(await driver.watch(fail))
    await driver.setItem('k', '')
  },
  'open of the cache handler for Next.js': ({ name, fail }) => new RevalidatedTags(fail, name, nothing).start(),
  async 'acknowledgement of serverSideEmit'({ t, db, name, fail }) {
    const { io } = await startInstance(await createAdapter(db, { prefix: name }))
    t.teardown(() => io.close())
    io.serverSideEmit('event', fail)
  },
  async 'listener of leader'(fixture) {
    ;(await startMachine(fixture, machine)).on('leader', fixture.fail)
  },
  async 'listener of ended'(fixture) {
    const node = await startMachine({ ...fixture, notice: nothing }, { ...machine, apply: () => 'no bytes' as never })
    void node.on('ended', fixture.fail).propose('1', { timeout: 300 }).catch(nothing)
  },
  ...machinePlaces('a machine', methods => methods),
  ...machinePlaces('a JSON machine', jsonMachine)
}

const [db] = await startClients(t, 1)

for (const [where, use] of Object.entries(places)) {
  for (const [how, failing] of Object.entries(failures)) {
    t.test(`${where} ${how}`, async t => {
      const noticed: unknown[] = []
      const notice = (error: unknown): void => void noticed.push(error)
      const warnings = collectWarnings(t)
      t.capture(console, 'error', notice)
      let calls = 0
      const fail = (): never => {
        calls++
        return failing()
      }
      await use({ t, db: db!, name: `${where} ${how}/`, fail, notice }).catch(notice)
      await until('the report of the failure', () => calls > 0 && noticed.length + warnings.length > 0)
      t.equal(await db!.get('absent'), null, 'the client still works')
    })
  }
}
