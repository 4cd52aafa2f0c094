// Large byte arrays are freed without the garbage collector, but never one whose buffer has other users.
import { t } from 'tap'
import { freeBytes } from '../../lib/base/process/free-bytes.ts'

t.test('the memory returns at once, also after the port has finished closing', async t => {
  const length = 67_108_864
  for (let round = 0; round < 3; round++) {
    const bytes = new Uint8Array(length)
    const before = process.memoryUsage().arrayBuffers
    freeBytes(bytes)
    t.ok(process.memoryUsage().arrayBuffers < before - length / 2)
    t.equal(bytes.length, 0)
    t.doesNotThrow(() => freeBytes(bytes))
    await new Promise(resolve => setImmediate(resolve))
  }
})

t.test('a part of a buffer, a shared buffer and a small array stay as they are', async t => {
  const whole = new Uint8Array(100_000)
  const kept = [
    whole.subarray(1),
    whole.subarray(0, -1),
    new Uint8Array(new SharedArrayBuffer(50_000)),
    new Uint8Array(9)
  ]
  for (const bytes of kept) freeBytes(bytes)
  t.same(
    kept.map(({ length }) => length),
    [99_999, 99_999, 50_000, 9]
  )
})
