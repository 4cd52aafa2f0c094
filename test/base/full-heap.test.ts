// Typed arrays of any size are found before their process exceeds its container, and no longer once they are garbage.
import { execFileSync } from 'node:child_process'
import { t } from 'tap'
import { anonymousBytes } from '../../lib/base/process/resident-bytes.ts'

const containerBytes = 320 * 2 ** 20
const urlOf = (name: string): string => JSON.stringify(new URL(`../../lib/base/process/${name}.ts`, import.meta.url))

/** Every hundredth array stays, so that the allocator cannot give the memory of the others back. */
const programOf = (length: number): string => `
  import { isHeapFull, scarceBytesInUse } from ${urlOf('full-heap')}
  import { anonymousBytes } from ${urlOf('resident-bytes')}
  process.constrainedMemory = () => ${containerBytes}
  let [vectors, peakBytes] = [[], 0]
  do {
    for (let count = 0; count < 100; count++) vectors.push(new Float32Array(${length}).fill(1))
    peakBytes = Math.max(peakBytes, anonymousBytes())
  } while (!isHeapFull(scarceBytesInUse()))
  vectors = vectors.filter((_, at) => at % 100 === 0)
  const [dropped, isStillFull] = [new WeakRef(vectors), isHeapFull(scarceBytesInUse())]
  const result = { share: peakBytes / ${containerBytes}, isStillFull }
  vectors = null
  setImmediate(() => console.log(JSON.stringify({ ...result, isCollected: dropped.deref() === undefined })))`

for (const length of [64, 1_536]) {
  const skip = anonymousBytes() === null && 'the system does not report anonymous memory'
  t.test(`vectors of ${length} numbers`, { skip }, async t => {
    const words = ['--import=tsx', '--input-type=module', '--eval', programOf(length)]
    const { share, ...afterwards } = JSON.parse(execFileSync(process.execPath, words, { encoding: 'utf8' }))
    t.ok(share > 0.85 && share < 1, `they have filled ${share} of the container`)
    t.strictSame(afterwards, { isStillFull: false, isCollected: true })
  })
}

t.test('memory that the runtime does not report fails only a caller who has taken much of it', async t => {
  const program = `
    import { isHeapFull } from ${urlOf('full-heap')}
    import { anonymousBytes } from ${urlOf('resident-bytes')}
    const kept = new Uint8Array(2 ** 26).fill(1)
    const limit = anonymousBytes() / 0.95
    process.constrainedMemory = () => limit
    console.log(JSON.stringify([isHeapFull(), isHeapFull(0.04 * limit), isHeapFull(0.06 * limit), kept[0]]))`
  if (anonymousBytes() === null) return t.pass('', { skip: 'the system does not report anonymous memory' })
  const words = ['--import=tsx', '--input-type=module', '--eval', program]
  t.strictSame(JSON.parse(execFileSync(process.execPath, words, { encoding: 'utf8' })), [false, false, true, 1])
})
