// What stretto prints by itself shows no stored value. A listener gets the whole error.
import { format, inspect } from 'node:util'
import { type Test, t } from 'tap'
import * as v from 'valibot'
import { quote } from '../../lib/base/errors/message-text.ts'
import type { Client } from '../../lib/client/kv-client.ts'
import { createCollection } from '../../lib/collection/collection.ts'
import { createQueue } from '../../lib/queue/queue.ts'
import { collectionTest, type SimCollections } from '../helpers/sim/sim-collections.ts'

const secret = 'hunter2'
const parse = (bytes: Uint8Array): unknown => JSON.parse(Buffer.from(bytes).toString())
const codec = { encode: (value: unknown) => Buffer.from(JSON.stringify(value)), decode: parse }

/** Like the result of a library that returns errors instead of throwing them. */
class Failure {
  readonly error: unknown

  constructor(error: unknown) {
    this.error = error
  }
}

/** Encodings, each with a stored text that it rejects in an error that quotes the secret. */
const encodings = {
  JSON: { encoding: 'json' as never, stored: secret },
  'a codec': { encoding: codec as never, stored: secret },
  'a schema': { encoding: v.object({ port: v.number() }) as never, stored: JSON.stringify({ port: secret }) }
}

/** The result waits for the failures, and returns what the console has shown since its last call. */
function watchConsole(t: Test, world: SimCollections): () => Promise<string> {
  const printed = t.capture(console, 'error', () => {})
  return async () => {
    await world.sleep(5_000)
    return printed()
      .map(({ args }) => format(...args))
      .join('\n')
  }
}

let queues = 0

/** Runs one job whose handler is `handle`, in a worker without `onError`. */
async function runJob(db: Client, handle: () => unknown): Promise<void> {
  const queue = createQueue(db, `q${queues++}`)
  await queue.add(1, { id: 'one' })
  queue.work(handle, { attempts: 1 })
}

for (const [name, { encoding, stored }] of Object.entries(encodings)) {
  collectionTest(t, `a mirror with ${name} prints only the key, and gives a listener the reason`, async (t, world) => {
    const shown = watchConsole(t, world)
    const config = world.db.sub('config/', encoding)
    const heard: unknown[] = []
    await config.mirror()
    ;(await config.mirror()).on('error', error => heard.push(error))
    await world.other.put('config/mail', stored)
    t.equal(await shown(), "stretto: a mirror has failed: the value of 'config/mail' cannot be decoded")
    t.match(inspect(heard), secret)
  })

  collectionTest(t, `a worker with ${name} prints only the job, and gives onError the reason`, async (t, world) => {
    const shown = watchConsole(t, world)
    const heard: unknown[] = []
    for (const [queue, onError] of Object.entries({ a: undefined, b: (error: unknown) => heard.push(error) })) {
      await createQueue(world.other, queue, 'utf8').add(stored, { id: 'one' })
      createQueue(world.db, queue, encoding).work(() => {}, { attempts: 1, onError })
    }
    t.equal(await shown(), "queue 'a', job 'one', attempt 1: its data cannot be decoded")
    t.match(inspect(heard), secret)
  })

  collectionTest(t, `a function that fails to read with ${name} prints no value`, async (t, world) => {
    const shown = watchConsole(t, world)
    const config = world.db.sub<object>('config/', encoding)
    const [valid, undecodable] = [{ port: 1 }, "the value of 'config/mail' cannot be decoded"]
    const wrap = (cause: unknown) => Promise.reject(new Error('no mail', { cause }))
    for (const [call, expected] of [
      [() => config.get('mail'), undecodable],
      [() => config.range().toArray(), undecodable],
      [() => config.watch({ initial: true }).next(), undecodable],
      [() => config.update('mail', () => valid), undecodable],
      [() => config.transact(tx => tx.get('mail')), undecodable],
      [() => config.delete('mail', { previous: true }), `applied, but ${undecodable}`],
      [() => config.get('mail').catch(wrap), /Error: no mail\n +at .*\ncause: the value of 'config\/mail'/s],
      [() => Promise.any([wrap(1), config.get('mail')]), /AggregateError.*\ncause: the value of 'config\/mail'/s],
      [() => Promise.allSettled([config.get('mail')]).then(wrap), /no mail.*\ncause: the value of 'config\/mail'/s],
      [() => config.get('mail').catch(error => wrap(new Map([['mail', error]]))), /no mail.*\ncause: the value of/s],
      [() => config.get('mail').catch(error => wrap(new Failure(error))), /no mail.*\ncause: the value of/s],
      [() => config.put('mail', valid, { ifRevision: 1 }), /CONDITION_FAILED StrettoError: not applied.*\n +at /],
      [() => config.transact(tx => tx.put('mail', valid, { ifAbsent: true })), /must not exist.*\n +at /]
    ] as const) {
      for (const text of ['', stored]) await world.other.put('config/mail', text)
      await runJob(world.db, call)
      const text = await shown()
      t.match(text, expected, String(call))
      t.notMatch(text, secret)
    }
  })
}

collectionTest(t, 'a worker prints no value, whatever its codec throws', async (t, world) => {
  const shown = watchConsole(t, world)
  for (const thrown of [secret, { message: secret }, [secret], Object.freeze(new Error(secret))]) {
    const decode = (): never => {
      throw thrown
    }
    const queue = createQueue(world.db, `q${queues++}`, { ...codec, decode })
    await queue.add(1, { id: 'one' })
    queue.work(() => {}, { attempts: 1 })
    t.match(await shown(), /^queue 'q\d+', job 'one', attempt 1: its data cannot be decoded$/)
  }
})

collectionTest(t, 'a failed live query, listener or asynchronous `decode` prints no value', async (t, world) => {
  const shown = watchConsole(t, world)
  const { encoding, stored } = encodings['a schema']
  const { db } = world
  const users = createCollection(db, 'c/', encoding as 'json', { indexes: { port: ['port'] } })
  const readUsers = (): unknown => users.by.port.live().next()
  ;(await db.mirror({ prefix: 'c/' })).on('change', readUsers)
  await db.put('c/mail', stored)
  t.equal(await shown(), "stretto: a listener of a mirror has failed: the value of 'c/mail' cannot be decoded")
  await db.put('text', secret)
  await db.sub('', { ...codec, decode: async bytes => parse(bytes) }).get('text')
  t.equal(await shown(), 'stretto: `decode` has failed: the value cannot be decoded')
})

collectionTest(t, 'a failed condition is printed without its entry, and other errors are whole', async (t, world) => {
  const shown = watchConsole(t, world)
  const { revision } = await world.db.put('password', secret)
  await runJob(world.db, () => world.db.put('password', '', { ifRevision: revision + 1 }))
  const text = await shown()
  t.match(text, /StrettoError: not applied.*\n +at /)
  t.notMatch(text, secret)
  const error = Object.assign(new Error('no mail', { cause: new Error('no route') }), { current: 'a', code: 5 })
  await runJob(world.db, () => Promise.reject(error))
  t.match(await shown(), inspect(error))
})

t.test('a quoted key cannot control a terminal, begin a line or reorder the text', async t => {
  const controls = '\0\n\x1b\x7f\x85\x9b\u061c\u200e\u200f\u2028\u2029\u202a\u202e\u2066\u2069'
  t.equal(quote(controls), `'${'?'.repeat(controls.length)}'`)
  const words = 'été\u00a0שלום می\u200cروم 👩\u200d💻'
  t.equal(quote(words), `'${words}'`)
})
