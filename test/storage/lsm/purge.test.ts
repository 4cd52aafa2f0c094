// After a purge, no file of the tree has a replaced value or a deleted key, whatever is written or read meanwhile.
import fc from 'fast-check'
import { t } from 'tap'
import type { Done } from '../../../lib/base/env.ts'
import { RowBatch } from '../../../lib/storage/lsm/batch.ts'
import { treeLimits } from '../../../lib/storage/lsm/limits.ts'
import { StepRunner } from '../../../lib/storage/lsm/step-runner.ts'
import type { TableDirectory } from '../../../lib/storage/lsm/table-directory.ts'
import { Tree } from '../../../lib/storage/lsm/tree.ts'
import { expected, read } from './harness.ts'

/** With these limits, a hundred rows fill many partitions, and merges of runs interrupt a compaction. */
const smallLimits = { ...treeLimits, baseTableBytes: 512, mergeBytesMax: 1_024, runsMax: 3, runsMergedMin: 2 }
const keyCount = 100

type Change = readonly [key: number, isDeleted: boolean]

/** A tree in memory whose work advances only in `step`, and a model of what it holds and what it must lose. */
class SteppedTree {
  readonly files = new Map<string, Buffer>()
  readonly model = new Map<string, string>()
  /** Replaced values and deleted keys. Neither is ever written again. */
  readonly obsolete = new Set<string>()
  readonly tree: Tree
  refusesRemovals = false
  readonly #steps: (() => void)[] = []
  #values = 0

  constructor(limits = treeLimits) {
    const directory = this.#directory()
    const after = (_: number, next: () => void) => {
      this.#steps.push(next)
      return () => {}
    }
    const runner = new StepRunner(directory, next => after(0, next), limits)
    this.tree = new Tree({ directory, runner, env: { after }, limits })
  }

  #directory(): TableDirectory {
    const { files } = this
    return {
      names: () => [...files.keys()],
      create: name => {
        files.set(name, Buffer.alloc(0))
        const append = (bytes: Uint8Array) => void files.set(name, Buffer.concat([files.get(name)!, bytes]))
        return { append, sync: () => {}, close: () => {} }
      },
      open: name => ({
        size: files.get(name)!.length,
        read: (into, at) => files.get(name)!.copy(into, 0, at),
        close: () => {}
      }),
      remove: name => {
        if (this.refusesRemovals) throw new Error('the file is busy')
        files.delete(name)
      },
      rename: (from, to) => void files.set(to, files.get(from)!).delete(from),
      sync: () => {}
    }
  }

  step(count: number): void {
    for (let done = 0; done < count; done++) this.#steps.shift()?.()
  }

  call(begin: (done: Done) => void): Error | null {
    const outcomes: (Error | null)[] = []
    begin(error => outcomes.push(error))
    while (outcomes.length === 0) this.#steps.shift()!()
    return outcomes[0]!
  }

  write(changes: readonly Change[]): void {
    const batch = new RowBatch()
    for (const [number, isDeleted] of changes) {
      const [key, value] = [`<key ${number}>`, `<value ${this.#values++}>`]
      if (this.obsolete.has(key)) continue
      if (this.model.has(key)) this.obsolete.add(this.model.get(key)!)
      if (isDeleted) {
        this.obsolete.add(key)
        this.model.delete(key)
        batch.del(Buffer.from(key))
      } else {
        this.model.set(key, value)
        batch.put(Buffer.from(key), Buffer.from(value))
      }
    }
    this.call(done => this.tree.write(batch, true, done))
  }

  /** Returns the texts that a file still has. The manifest has keys in hexadecimal. */
  find(texts: Iterable<string>): string[] {
    const bytes = Buffer.concat([...this.files.values()])
    return [...texts].filter(text => bytes.includes(text) || bytes.includes(Buffer.from(text).toString('hex')))
  }
}

const changes = fc.array(fc.tuple(fc.nat(keyCount - 1), fc.boolean()), { minLength: 1, maxLength: 60, size: 'max' })
const writes = fc.array(changes, { minLength: 1, maxLength: 6 })

t.test('no file has what was replaced or deleted before a purge, and all other rows stay', async t => {
  const property = fc.property(writes, writes, fc.boolean(), (before, during, hasReader) => {
    const stepped = new SteppedTree(smallLimits)
    const { tree } = stepped
    stepped.write(Array.from({ length: keyCount }, (_, key) => [key, false]))
    stepped.call(done => tree.compact(done))
    for (const each of before) stepped.write(each)
    const obsolete = [...stepped.obsolete]
    const view = hasReader ? tree.view() : null
    let outcome: unknown = 'no end'
    tree.purge(error => (outcome = error ?? stepped.find(obsolete)))
    for (const each of during) stepped.write(each)
    view?.close()
    stepped.step(10_000)
    t.same(outcome, [])
    t.same(read(tree.view()), expected(stepped.model))
    return t.passing()
  })
  fc.assert(property, { numRuns: 100, endOnFailure: true })
})

t.test('a purge waits for the reader of an old table, and fails if it cannot remove the file', async t => {
  const stepped = new SteppedTree()
  stepped.write([[1, false]])
  const view = stepped.tree.view()
  stepped.write([[1, true]])
  const outcomes: unknown[] = []
  stepped.tree.purge(error => outcomes.push(error?.message))
  stepped.step(1_000)
  t.same(outcomes, [])
  t.same(read(view), [['<key 1>', '<value 0>']])
  stepped.refusesRemovals = true
  view.close()
  stepped.step(1_000)
  t.same(outcomes, ['the file is busy'])
  t.equal(stepped.find(stepped.obsolete).length, 2)
  stepped.refusesRemovals = false
  t.equal(
    stepped.call(done => stepped.tree.purge(done)),
    null
  )
  t.same(stepped.find(stepped.obsolete), [])
})
