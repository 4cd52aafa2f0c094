// The test suite for every `Log`: compares it step by step with an array of blocks.
import { isDeepStrictEqual } from 'node:util'
import fc from 'fast-check'
import type { Test } from 'tap'
import { type Block, type ChainedLogId, type HardState, type LogStart, lastIndexOf } from '../../../lib/raft/types.ts'
import type { Log, OpenedLog } from '../../../lib/storage/log/log.ts'
import { block, call, endOf, membership, membershipBlock, persist } from '../log/log-blocks.ts'

/** A disk with an empty log. */
interface LogRig {
  /** The log as another process on the same disk has it, not open yet. */
  mount(): Promise<Log>
  end(): Promise<void>
}

type Step =
  | { readonly kind: 'append'; readonly counts: readonly number[]; readonly term: number; readonly wait: boolean }
  | { readonly kind: 'cut'; readonly back: number; readonly count: number }
  | { readonly kind: 'membership' }
  | { readonly kind: 'votes'; readonly count: number }
  | { readonly kind: 'read'; readonly at: number; readonly bytesMax: number; readonly wait: boolean }
  | { readonly kind: 'rebase'; readonly forward: number }
  | { readonly kind: 'install'; readonly ahead: number }
  | { readonly kind: 'reopen' }

const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({
      kind: fc.constant('append' as const),
      counts: fc.array(fc.integer({ min: 1, max: 4 }), { minLength: 1, maxLength: 5 }),
      term: fc.integer({ min: 0, max: 1 }),
      wait: fc.boolean()
    })
  },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('cut' as const), back: fc.nat(6), count: fc.nat(3) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('membership' as const) }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('votes' as const), count: fc.integer({ min: 1, max: 4 }) }) },
  {
    weight: 4,
    arbitrary: fc.record({
      kind: fc.constant('read' as const),
      at: fc.nat(1000),
      bytesMax: fc.integer({ min: 1, max: 2000 }),
      wait: fc.boolean()
    })
  },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('rebase' as const), forward: fc.nat(5) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('install' as const), ahead: fc.nat(3) }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('reopen' as const) }) }
)

/** The log under test, and an array with its expected blocks. */
class Comparison {
  readonly #rig: LogRig
  #log!: Log
  #base: LogStart
  #blocks: Block[] = []
  #hard: HardState = { term: 0, vote: null }
  #term = 1
  #cuts = 0
  #writes: Promise<unknown>[] = []
  /** The first difference that a read in the background has found. */
  #broken: Error | null = null

  constructor(rig: LogRig, base: LogStart) {
    this.#rig = rig
    this.#base = base
  }

  get #tail(): ChainedLogId {
    const last = this.#blocks.at(-1)
    return last === undefined ? chained(this.#base) : endOf(last)
  }

  async open(): Promise<void> {
    this.#log = await this.#rig.mount()
    const opened = await call<OpenedLog>(done => this.#log.open(done))
    const { restored } = opened
    this.#same(opened.warnings, [], 'nothing is wrong')
    this.#same(restored.logIntact, true, 'the log is intact')
    this.#same(restored.hardState, this.#hard, 'hard state')
    this.#same(opened.base, this.#base, 'base')
    this.#same(chained(opened.tail), chained(this.#tail), 'tail')
    this.#same([restored.last.index, restored.last.term], [this.#tail.index, this.#tail.term], 'last')
    const firsts = this.#blocks.filter((block, at) => block.term !== this.#blocks[at - 1]?.term)
    this.#same(
      restored.terms,
      firsts.map(({ term, first }) => ({ term, index: first })),
      'terms'
    )
    const changes = this.#blocks.filter(block => block.membership !== null)
    const expected = changes.map(({ first, membership }) => ({ index: first, membership }))
    this.#same(
      restored.memberships,
      [{ index: this.#base.index, membership: this.#base.membership }, ...expected],
      'members'
    )
    this.#cuts = this.#log.truncations
    this.#look()
  }

  async take(step: Step): Promise<void> {
    switch (step.kind) {
      case 'append':
        this.#term += step.term
        this.#write(null, step.counts)
        if (step.wait) await this.#settle()
        break
      case 'cut': {
        const kept = this.#blocks.length - step.back
        if (kept < 0 || step.back === 0) return
        this.#blocks.length = kept
        this.#cuts++
        this.#term++
        this.#write(
          this.#tail.index,
          Array.from({ length: step.count }, () => 2)
        )
        break
      }
      case 'membership':
        this.#blocks.push(membershipBlock(this.#tail, this.#term, this.#tail.index))
        this.#pushWrite({ blocks: this.#blocks.slice(-1) })
        break
      case 'votes':
        // New terms and votes alternate, so that those which share a sync all differ.
        for (let left = step.count; left > 0; left--) {
          const hasVoted = this.#hard.vote !== null
          if (hasVoted) this.#term++
          this.#hard = { term: this.#term, vote: hasVoted ? null : 'n1.00000000000000aa' }
          this.#pushWrite({ hardState: this.#hard })
        }
        break
      case 'read': {
        const from = this.#base.index + 1 + (step.at % (this.#tail.index - this.#base.index + 1))
        if (step.wait || this.#log.readCached(from, step.bytesMax) !== null) await this.#read(from, step.bytesMax)
        else this.#beginRead(from, step.bytesMax)
        break
      }
      case 'rebase': {
        await this.#settle()
        const dropped = this.#blocks.splice(0, step.forward).at(-1)
        if (dropped !== undefined) await this.#rebase({ ...this.#base, ...endOf(dropped) })
        break
      }
      case 'install':
        this.#term++
        this.#cuts++
        this.#blocks = []
        await this.#rebase({
          index: this.#log.tail.index + 1 + step.ahead,
          term: this.#term,
          chain: this.#term * 77,
          membership,
          machineVersion: 2,
          state: this.#base.state + 1
        })
        break
      case 'reopen':
        await this.close()
        await this.open()
    }
    this.#look()
  }

  async close(): Promise<void> {
    await this.#settle()
    await call<void>(done => this.#log.close(done))
  }

  async #rebase(base: LogStart): Promise<void> {
    this.#base = base
    this.#writes.push(call<void>(done => this.#log.advanceBase(base, done)))
  }

  #write(cut: number | null, counts: readonly number[]): void {
    const fresh: Block[] = []
    for (const count of counts) {
      const next = block(this.#tail, this.#term, count, 30 * count)
      fresh.push(next)
      this.#blocks.push(next)
    }
    this.#pushWrite({ truncateAfter: cut, blocks: fresh })
  }

  #pushWrite(change: Parameters<typeof persist>[0]): void {
    this.#writes.push(call<void>(done => this.#log.write(persist(change), done)))
  }

  async #settle(): Promise<void> {
    await Promise.all(this.#writes)
    this.#writes = []
    if (this.#broken !== null) throw this.#broken
  }

  /** Compares the synchronous properties. */
  #look(): void {
    this.#same(chained(this.#log.tail), chained(this.#tail), 'tail')
    this.#same(this.#log.truncations, this.#cuts, 'cuts')
    this.#same(this.#log.base, this.#base, 'base')
    let bytes = 0
    for (const block of this.#blocks) bytes += block.bytes.length
    this.#same(this.#log.bytes, bytes, 'bytes')
  }

  /** Starts a read from disk. If a truncation comes first it must return null, otherwise the blocks. */
  #beginRead(from: number, bytesMax: number): void {
    const cuts = this.#cuts
    const answered = (found: readonly Block[] | null): void => {
      try {
        if (this.#cuts !== cuts) this.#same(found, null, 'result of a read from disk after a truncation')
        else if (found === null) throw new Error('a read from disk returned null')
        else this.#equal(found, this.#expected(from, bytesMax).slice(0, found.length))
      } catch (error) {
        this.#broken ??= error as Error
      }
    }
    // Compared in the callback: the log may change before a promise settles.
    this.#writes.push(
      call<void>(done =>
        this.#log.readFromDisk(from, bytesMax, (error, found) => {
          if (error === null) answered(found)
          done(error)
        })
      )
    )
  }

  #expected(from: number, bytesMax: number): Block[] {
    const at = this.#blocks.findIndex(block => lastIndexOf(block) >= from)
    const expected: Block[] = []
    let bytes = 0
    for (const block of at === -1 ? [] : this.#blocks.slice(at)) {
      bytes += block.bytes.length
      if (expected.length > 0 && bytes > bytesMax) break
      expected.push(block)
    }
    return expected
  }

  async #read(from: number, bytesMax: number): Promise<void> {
    const expected = this.#expected(from, bytesMax)
    const hot = this.#log.readCached(from, bytesMax)
    if (hot !== null) this.#equal(hot, expected)
    const cold = await call<readonly Block[] | null>(done => this.#log.readFromDisk(from, bytesMax, done))
    if (cold === null) throw new Error('a read from disk returned null')
    // Blocks at the end that are not durable yet may be missing.
    this.#equal(cold, expected.slice(0, cold.length))
    if (expected.length > 0 && cold.length === 0) throw new Error('a read from disk returned no blocks')
    this.#same(this.#log.readCached(this.#base.index, 1), null, 'nothing at the base')
    const below = await call<readonly Block[] | null>(done => this.#log.readFromDisk(this.#base.index, 1, done))
    this.#same(below, null, 'compacted blocks are deleted')
  }

  #equal(found: readonly Block[], expected: readonly Block[]): void {
    this.#same(found.map(bytesOf), expected.map(bytesOf), 'blocks')
    for (const [at, block] of found.entries()) this.#same(chained(endOf(block)), chained(endOf(expected[at]!)), 'ends')
  }

  /** Throws only on a difference: a tap assertion for each comparison would be slow. */
  #same(found: unknown, expected: unknown, about: string): void {
    if (!isDeepStrictEqual(found, expected))
      throw new Error(`${about}: ${JSON.stringify(found)} is not ${JSON.stringify(expected)}`)
  }
}

function bytesOf(block: Block): string {
  return Buffer.from(block.bytes).toString('hex')
}

function chained({ index, term, chain }: ChainedLogId): ChainedLogId {
  return { index, term, chain }
}

export function logSuite(t: Test, make: (hotBytesMax: number) => Promise<LogRig>, start: LogStart, runs: number): void {
  t.test('it equals an array of blocks after any steps', async t => {
    const property = fc.asyncProperty(
      fc.array(step, { minLength: 1, maxLength: 30, size: 'max' }),
      fc.constantFrom(1, 500, 1_000_000),
      async (steps, hotBytesMax) => {
        const rig = await make(hotBytesMax)
        const comparison = new Comparison(rig, start)
        try {
          await comparison.open()
          for (const step of steps) await comparison.take(step)
          await comparison.close()
          await comparison.open()
          await comparison.close()
        } finally {
          await rig.end()
        }
      }
    )
    await fc.assert(property, { numRuns: runs })
    t.pass(`${runs} sequences`)
  })

  t.test('a block that does not continue the chain closes the log', async t => {
    const rig = await make(1000)
    const log = await rig.mount()
    await call<OpenedLog>(done => log.open(done))
    const told: Error[] = []
    log.onFailure(error => told.push(error))
    const first = block(log.tail, 1)
    const other = block({ ...endOf(first), chain: endOf(first).chain ^ 1 }, 1)
    const good = call<void>(done => log.write(persist({ blocks: [first] }), done))
    const bad = call<void>(done => log.write(persist({ blocks: [other] }), done))
    const late = call<void>(done => log.write(persist({ blocks: [] }), done))
    await t.rejects(Promise.all([good, bad]), { code: 'CORRUPT' })
    await t.rejects(bad, { code: 'CORRUPT' })
    await t.rejects(late, { code: 'CORRUPT' })
    t.match(told, [{ code: 'CORRUPT' }])
    t.equal(told.length, 1)
    const toldLater = await new Promise<Error>(resolve => log.onFailure(resolve))
    t.equal(toldLater, told[0])
    await call<void>(done => log.close(done))
    await rig.end()
  })

  t.test('a read from disk returns null if the log was truncated meanwhile', async t => {
    const rig = await make(1)
    const log = await rig.mount()
    await call<OpenedLog>(done => log.open(done))
    const first = block(log.tail, 1)
    const second = block(endOf(first), 1)
    await call<void>(done => log.write(persist({ blocks: [first, second] }), done))
    const reading = call<readonly Block[] | null>(done => log.readFromDisk(1, 1000, done))
    const writing = call<void>(done => log.write(persist({ truncateAfter: 1, blocks: [block(endOf(first), 2)] }), done))
    t.equal(await reading, null)
    await writing
    t.equal((await call<readonly Block[] | null>(done => log.readFromDisk(1, 1000, done)))?.at(-1)?.term, 2)
    await call<void>(done => log.close(done))
    await rig.end()
  })

  t.test('written blocks can be read from memory at once, also those that replace truncated ones', async t => {
    const rig = await make(1)
    const log = await rig.mount()
    await call<OpenedLog>(done => log.open(done))
    const first = block(log.tail, 1)
    const old = block(endOf(first), 1, 3)
    await call<void>(done => log.write(persist({ blocks: [first, old] }), done))
    t.equal(log.readCached(1, 1), null, 'a durable block is not kept in memory beyond the limit')
    const fresh = block(endOf(first), 2)
    const writing = call<void>(done => log.write(persist({ truncateAfter: 1, blocks: [fresh] }), done))
    t.same(log.readCached(2, 1), [fresh])
    t.same(log.readCached(3, 1), [])
    await writing
    await call<void>(done => log.close(done))
    await rig.end()
  })

  t.test('a closed log refuses writes', async t => {
    const rig = await make(1)
    const log = await rig.mount()
    await call<OpenedLog>(done => log.open(done))
    const writing = call<void>(done => log.write(persist({ blocks: [block(log.tail, 1)] }), done))
    const closing = call<void>(done => log.close(done))
    await t.rejects(
      call<void>(done => log.write(persist({}), done)),
      { code: 'STOPPED' }
    )
    await t.resolves(Promise.all([writing, closing]))
    await rig.end()
  })
}
