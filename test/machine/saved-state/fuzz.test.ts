// The reader of saved states returns a state or its one error, whatever the bytes are.
import { strictEqual } from 'node:assert'
import fc from 'fast-check'
import { t } from 'tap'
import { toHex } from '../../../lib/base/bytes.ts'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { Random } from '../../../lib/base/random.ts'
import { packState } from '../../../lib/machine/saved-state/pack-state.ts'
import { unpackState } from '../../../lib/machine/saved-state/unpack-state.ts'
import { describeGraph, graphCommands, graphOf } from '../../helpers/machine/object-graphs.ts'
import { runSeed } from '../../helpers/seeds.ts'

const samples = fc
  .sample(fc.array(graphCommands, { minLength: 1, maxLength: 30, size: 'max' }), { numRuns: 100, seed: runSeed })
  .map(commands => packState(graphOf(commands)))

/** Returns null for refused bytes. */
function read(bytes: Uint8Array): { readonly state: unknown } | null {
  try {
    return { state: unpackState(bytes) }
  } catch (error) {
    if (error instanceof StrettoError && error.code === 'CORRUPT') return null
    throw error
  }
}

function mutated(sample: Uint8Array, random: Random): Uint8Array {
  const bytes = [...sample]
  for (let changes = 1 + random.below(3); changes > 0; changes--) {
    const from = random.below(bytes.length + 1)
    const insertions = [
      [],
      [random.below(20)],
      [random.below(256)],
      [255, 255, 255, 255, 15],
      bytes.slice(from, from + 9)
    ]
    bytes.splice(random.below(bytes.length + 1), random.below(3), ...insertions[random.below(insertions.length)]!)
  }
  return Uint8Array.from(bytes)
}

void t.test('no part of a state is a state', async t => {
  const parts = samples.slice(0, 10).flatMap(sample => Array.from(sample, (_, length) => sample.subarray(0, length)))
  t.strictSame(parts.filter(part => read(part) !== null).map(toHex), [])
})

void t.test(`changed bytes are refused, or are a state that can be saved again (seed ${runSeed})`, async t => {
  const random = new Random(runSeed)
  const prototypeFields = Reflect.ownKeys(Object.prototype)
  const counts = { refused: 0, accepted: 0 }
  for (let round = 0; round < 10_000; round++) {
    const bytes = mutated(samples[round % samples.length]!, random)
    const found = read(bytes)
    counts[found === null ? 'refused' : 'accepted']++
    if (found !== null)
      strictEqual(describeGraph(unpackState(packState(found.state))), describeGraph(found.state), toHex(bytes))
  }
  t.ok(counts.refused > 1_000 && counts.accepted > 200, JSON.stringify(counts))
  t.strictSame(Reflect.ownKeys(Object.prototype), prototypeFields)
})
