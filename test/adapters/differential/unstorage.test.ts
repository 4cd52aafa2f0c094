// Random calls of unstorage have the same results with its memory driver as with this driver in several processes.
import assert from 'node:assert/strict'
import fc from 'fast-check'
import { t } from 'tap'
import { createStorage, type Driver, prefixStorage, type Storage } from 'unstorage'
import memoryDriver from 'unstorage/drivers/memory'
import { strettoDriver } from '../../../lib/adapters/unstorage/unstorage.ts'
import { freshPrefix, scenarioRuns } from '../../helpers/client/adapter-scenarios.ts'
import { startClients } from '../../helpers/client/single-node-store.ts'

const key = fc.constantFrom('a', 'a:b', 'a/b', 'ab', 'a:b:c', 'a::kind$', 'ü?query')
const base = fc.constantFrom(undefined, 'a', 'a:b', 'data')
const value = fc.constantFrom<unknown>(
  '',
  'text',
  '12',
  'base64:AAAA',
  '\ufeffmark',
  0,
  null,
  { a: ['\ud800'] },
  new Date(0)
)
const rawValue = fc.constantFrom<unknown>(
  'text',
  'base64:AAAA',
  Buffer.alloc(0),
  Buffer.from([0, 128, 255]),
  new Uint8Array([1, 2, 3, 4]).subarray(1, 3),
  new Float32Array([0.5, 1e9]),
  new DataView(new ArrayBuffer(2)),
  new ArrayBuffer(3)
)

const call = fc.oneof(
  fc.tuple(fc.constant('setItem'), key, fc.option(value, { nil: undefined })),
  fc.tuple(fc.constant('setItemRaw'), key, rawValue),
  fc.tuple(fc.constant('setItems'), fc.array(fc.record({ key, value }), { maxLength: 3 })),
  fc.tuple(fc.constant('setMeta'), key, fc.constant({ mtime: new Date(0) })),
  { weight: 3, arbitrary: fc.tuple(fc.constantFrom('getItem', 'getItemRaw', 'hasItem', 'getMeta', 'removeMeta'), key) },
  fc.tuple(fc.constant('getItems'), fc.array(key, { maxLength: 3 })),
  fc.tuple(fc.constant('removeItem'), key, fc.record({ removeMeta: fc.boolean() })),
  fc.tuple(fc.constantFrom('getKeys', 'getKeys', 'clear'), base, fc.constantFrom({}, { maxDepth: 1 }))
)

function storageWith(driver: Driver, mount: string): Storage {
  return mount === '' ? createStorage({ driver }) : prefixStorage(createStorage().mount(mount, driver), mount)
}

/** The driver returns all binary values as a Buffer of their bytes. */
function comparable(result: unknown): unknown {
  if (result instanceof ArrayBuffer) return Buffer.from(result)
  if (ArrayBuffer.isView(result)) return Buffer.from(result.buffer, result.byteOffset, result.byteLength)
  return Array.isArray(result) ? result.map(item => ({ ...item, value: comparable(item.value) })) : result
}

async function run(storage: Storage, [method, ...args]: readonly [string, ...unknown[]]): Promise<unknown> {
  const result: unknown = await Reflect.apply(storage[method as 'clear'], storage, args)
  return method === 'getKeys' ? (result as string[]).toSorted() : comparable(result)
}

t.test('calls have the same results as with the memory driver', async t => {
  const clients = await startClients(t, 2)
  const steps = fc.array(fc.tuple(fc.nat(1), call), { maxLength: 30, size: 'max' })
  const property = fc.asyncProperty(fc.constantFrom('', 'data'), steps, async (mount, steps) => {
    const prefix = freshPrefix()
    const reference = storageWith(memoryDriver(), mount)
    const processes = clients.map(db => storageWith(strettoDriver({ db, prefix }), mount))
    const compare = async (process: number, call: readonly [string, ...unknown[]]): Promise<void> =>
      assert.deepEqual(await run(processes[process]!, call), await run(reference, call))
    for (const [process, call] of steps) await compare(process, call)
    await compare(0, ['getKeys'])
    for (const key of await reference.getKeys()) await compare(1, ['getItemRaw', key])
  })
  await t.resolves(fc.assert(property, scenarioRuns))
})
