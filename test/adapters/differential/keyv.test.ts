// Random calls of Keyv have the same results with a Map for each namespace as with KeyvStore in several processes.
import assert from 'node:assert/strict'
import fc from 'fast-check'
import { t } from 'tap'
import { KeyvStore } from '../../../lib/adapters/keyv/keyv.ts'
import { hasKeyv6, Keyv } from '../../helpers/adapters/keyv-releases.ts'
import { freshPrefix, scenarioRuns, startBuiltClients, stoppedClock } from '../../helpers/client/adapter-scenarios.ts'

/** Namespaces and keys whose joined names collide in many ways. */
const namespacesOfKeyv5 = [
  { namespace: 'a' },
  { namespace: 'a:b' },
  { namespace: 'a:' },
  { namespace: 'a"' },
  { namespace: 'keyv' },
  { namespace: '', useKeyPrefix: false },
  { namespace: 'p', useKeyPrefix: false },
  { namespace: 'q', useKeyPrefix: false }
]
/** In Keyv 6, a namespace must not end with a colon, and a Keyv without one needs its own prefix. */
const namespacesOfKeyv6 = [{ namespace: 'a' }, { namespace: 'a:b' }, { namespace: 'a"' }, { namespace: 'keyv' }, {}]
const namespaces: { readonly namespace?: string }[] = hasKeyv6 ? namespacesOfKeyv6 : namespacesOfKeyv5
const key = fc.constantFrom('c', 'b:c', ':c', 'a:c', 'a::c', 'ü\0')
const keys = fc.array(key, { maxLength: 3 })
const value = fc.constantFrom<unknown>(1, '', null, undefined, ':text\ud800', { a: [1] }, Buffer.from([0, 255]))
const ttl = fc.constantFrom(undefined, undefined, 0, 600_000, Infinity)

const call = fc.oneof(
  { weight: 4, arbitrary: fc.tuple(fc.constant('set'), key, value, ttl) },
  { weight: 2, arbitrary: fc.tuple(fc.constantFrom('get', 'has', 'delete', 'getRaw'), key) },
  fc.tuple(fc.constantFrom('getMany', 'hasMany', 'deleteMany'), keys),
  fc.tuple(fc.constant('setMany'), fc.array(fc.record({ key, value, ttl }), { maxLength: 3 })),
  fc.tuple(fc.constantFrom('clear', 'iterator'))
)
const step = fc.record({ waitMs: fc.constantFrom(0, 0, 0, 400_000), process: fc.nat(1), namespace: fc.nat(2), call })

async function run(
  keyv: InstanceType<typeof Keyv>,
  [method, ...args]: readonly [string, ...unknown[]]
): Promise<unknown> {
  // The Map of Keyv 6 says that it has not deleted an expired entry, which KeyvStore cannot tell. A read removes it.
  if (hasKeyv6 && method.startsWith('delete')) await keyv.hasMany([args[0]].flat() as string[])
  if (method !== 'iterator') return await Reflect.apply(keyv[method as 'get'], keyv, args)
  const entries: [string, unknown][] = []
  for await (const entry of keyv.iterator!(undefined)) entries.push(entry)
  // A Map keeps the order of insertion. Keyv shortens the keys of some namespaces, so two of them may be equal.
  return entries.map(entry => JSON.stringify(entry)).toSorted()
}

t.test('calls have the same results as on a Map for each namespace', async t => {
  const clients = await startBuiltClients(t, 2)
  const clock = stoppedClock(t)
  const chosen = fc.shuffledSubarray(namespaces, { minLength: 3, maxLength: 3 })
  const property = fc.asyncProperty(chosen, fc.array(step, { maxLength: 30, size: 'max' }), async (chosen, steps) => {
    const [shared, own] = [freshPrefix(), freshPrefix()]
    const references = chosen.map(options => new Keyv({ ...options, throwOnErrors: true }))
    const processes = clients.map(db =>
      chosen.map(options => {
        const store = new KeyvStore(db, { prefix: options.namespace === undefined ? own : shared })
        return new Keyv({ ...options, throwOnErrors: true, store })
      })
    )
    const listings = chosen.map((_, namespace) => ({ waitMs: 0, process: 0, namespace, call: ['iterator'] as const }))
    for (const { waitMs, process, namespace, call } of [...steps, ...listings]) {
      clock.now += waitMs
      assert.deepEqual(await run(processes[process]![namespace]!, call), await run(references[namespace]!, call))
    }
  })
  await t.resolves(fc.assert(property, scenarioRuns))
})
