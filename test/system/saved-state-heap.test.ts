// A state of any shape is saved and loaded in the heap that the manual prescribes, and a restart does not multiply it.
import { spawnSync } from 'node:child_process'
import { t } from 'tap'

t.setTimeout(300_000)

const heapMiB = 128

/** Each state takes a little more than 32 MiB, for which the manual prescribes that heap. */
const shapes = {
  'a linked list': 'list(850_000).reduce((next, _, value) => ({ next, value }), null)',
  'a long array of fractions': 'new Array(4_500_000).fill(0.5)',
  'an object with many keys': 'list(700_000).reduce((all, _, id) => ((all[id] = { id, seats: 2 }), all), {})',
  'objects with many fields': `list(160_000, id => ({ ${Array.from({ length: 24 }, (_, at) => `f${at}: id`).join()} }))`,
  'many shared strings and BigInts': `(values => list(5, () => values.slice()))(
    list(200_000, id => (id % 2 ? [id, 'x'.repeat(110)].join() : 2n ** 900n + BigInt(id))))`
}

const programOf = (shape: string): string => `
  import { packState } from './lib/deterministic/saved-state/pack-state.ts'
  import { unpackState } from './lib/deterministic/saved-state/unpack-state.ts'
  const list = (length, item) => Array.from({ length }, item && ((_, at) => item(at)))
  const held = []
  // Nothing of a function that has returned keeps a state alive.
  const mebibytesAfter = step => (step(), gc(), process.memoryUsage().heapUsed / 2 ** 20)
  const empty = mebibytesAfter(() => {})
  const live = mebibytesAfter(() => void held.push(${shape})) - empty
  mebibytesAfter(() => void held.push(packState(held.pop())))
  const loaded = mebibytesAfter(() => void held.push(unpackState(held.pop()))) - empty
  // The smallest objects grow, because V8 gives each loaded one room for four fields.
  if (loaded > 1.25 * live) packState(held.pop())
  console.log(JSON.stringify({ live, loaded }))`

for (const [name, shape] of Object.entries(shapes))
  void t.test(name, async t => {
    const flags = ['--import=tsx', '--expose-gc', `--max-old-space-size=${heapMiB}`, '--input-type=module']
    const { status, stdout, stderr } = spawnSync(process.execPath, [...flags, '-e', programOf(shape)], {
      encoding: 'utf8'
    })
    if (!t.equal(status, 0, 'the process does not abort', { stderr })) return
    const { live, loaded } = JSON.parse(stdout) as { live: number; loaded: number }
    t.ok(3 * live + 32 >= heapMiB, `the manual prescribes no smaller heap for ${live} MiB`)
    t.ok(loaded < 1.5 * live, `the loaded state takes ${loaded} MiB`)
  })
