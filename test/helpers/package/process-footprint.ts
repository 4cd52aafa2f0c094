// A program that uses the built library step by step, and prints as JSON what each step has changed in its process.
// It must end by itself. Its only argument is an empty directory.
import { createHook } from 'node:async_hooks'
import { hasSubscribers } from 'node:diagnostics_channel'
import { once } from 'node:events'
import { get, type IncomingMessage } from 'node:http'
import { createRequire } from 'node:module'
import { getPriority } from 'node:os'
import { text } from 'node:stream/consumers'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { cachedDataVersionTag } from 'node:v8'

const load = createRequire(import.meta.url)
const builtIns =
  'buffer child_process crypto dns events fs fs/promises http http2 https net os stream timers tls util worker_threads zlib'
const packages = ['ws', 'level', 'msgpackr', 'express-session']

/** Objects whose properties are compared, down to the properties of their properties. */
const roots = new Map<string, unknown>([
  ['globalThis', globalThis],
  ['process', process],
  ...builtIns.split(' ').map(name => [name, load(`node:${name}`)] as const),
  ...packages.map(name => [name, load(name)] as const)
])
/** Node's own bookkeeping, and what is compared in another way. */
const ignored =
  /^(process\.(moduleLoadList|_events|std(in|out|err))|globalThis\.(global|globalThis|process)$|globalThis\.RegExp\.[$a-z])/

function describe(path: string, value: unknown, depth: number, state: Map<string, unknown>): void {
  state.set(path, value)
  if (depth === 0 || Object(value) !== value) return
  for (const [key, descriptor] of Reflect.ownKeys(value as object).map(
    key => [String(key), Object.getOwnPropertyDescriptor(value, key)!] as const
  )) {
    if (ignored.test(`${path}.${key}`)) continue
    describe(`${path}.${key}`, descriptor.get ?? descriptor.value, key === 'prototype' ? 1 : depth - 1, state)
  }
}

function stateOfProcess(): Map<string, unknown> {
  const state = new Map<string, unknown>()
  for (const [name, root] of roots) describe(name, root, 2, state)
  for (const [name, emitter] of Object.entries({ process, stdout: process.stdout, stderr: process.stderr })) {
    for (const event of emitter.eventNames())
      state.set(`listeners of ${name} ${String(event)}`, emitter.listenerCount(event))
  }
  const settings = {
    directory: process.cwd(),
    title: process.title,
    umask: process.umask(),
    priority: getPriority(),
    'flags of V8': cachedDataVersionTag(),
    'default listeners': load('node:events').defaultMaxListeners,
    'order of DNS results': load('node:dns').getDefaultResultOrder(),
    'DNS servers': load('node:dns').getServers().join(),
    'module cache of msgpackr': load.cache[load.resolve('msgpackr')],
    'subscription to finished responses': hasSubscribers('http.server.response.finish')
  }
  return new Map([...state, ...Object.entries(settings)])
}

// Node defines many properties at their first use.
for (const root of roots.values())
  for (const key of Object.keys(root as object)) if (key !== 'stdin') Reflect.get(root as object, key)
for (const key of Object.getOwnPropertyNames(globalThis)) Reflect.get(globalThis, key)

const timers = new Map<number, NodeJS.Timeout>()
createHook({
  init: (id, type, _trigger, timer) => void (type === 'Timeout' && timers.set(id, timer as NodeJS.Timeout)),
  destroy: id => void timers.delete(id)
}).enable()

const changes: Record<string, string[]> = {}
let before = stateOfProcess()

function record(step: string): void {
  const after = stateOfProcess()
  const paths = [...new Set([...before.keys(), ...after.keys()])]
  changes[step] = paths.filter(path => !Object.is(before.get(path), after.get(path)))
  before = after
}

// The application has its own encoding of bytes, and a result that stays valid only until it packs again.
const msgpackr = load('msgpackr')
msgpackr.addExtension({ Class: Uint8Array, type: 7, write: () => 'replaced by the application', read: String })
const output = Buffer.alloc(65_536)
const packr = new msgpackr.Packr()
packr.useBuffer(output)
const packed = Buffer.from(packr.pack('a job', msgpackr.RESET_BUFFER_MODE))
const outputBefore = Buffer.from(output)

const { connect } = load('stretto')
load('stretto/client')
record('import the client')
const { startStore } = load('stretto/node')
for (const name of 'express-rate-limit express-session keyv node-cron unstorage verrou sim'.split(' '))
  load(`stretto/${name}`)
record('import the rest')

const store = await startStore({ id: 'n1', listen: '127.0.0.1:0', dataDir: process.argv[2], ballast: '0' })
const db = connect([store.address])
await db.put('key', 'value', { ttl: '1h' })
await store.db.withLock('lock', () => db.get('key'))
await db.lease({ ttl: '1h' })
await db.mirror({ prefix: '' })
const { RateLimitStore } = load('stretto/express-rate-limit')
await new RateLimitStore(db).increment('ada')
const [metrics] = await once(get(`http://${store.address}/metrics`, { agent: false }), 'response')
await text(metrics as IncomingMessage)
record('run a node and a client')

new RateLimitStore(db).init({ windowMs: 60_000, skipSuccessfulRequests: true })
record('skip requests in a rate limit')

await db.close()
await store.stop()
record('stop')

// A cancelled timer is reported in the next turn of the event loop.
await nextTurn()
const waitingTimers = [...timers.values()].filter(timer => timer.hasRef() && !Reflect.get(timer, '_destroyed'))
const isOutputKept = output.equals(outputBefore) && msgpackr.unpack(packed) === 'a job'
console.log(JSON.stringify({ changes, waitingTimers: waitingTimers.length, isOutputKept }))
