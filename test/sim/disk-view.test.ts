// What the checks read from a simulated disk, compared with what the next run of the node opens; and corrupt disks.
import fc from 'fast-check'
import { type Test, t } from 'tap'
import type { Persist } from '../../lib/raft/interface.ts'
import { type Block, type ChainedLogId, type LogStart, lastIndexOf } from '../../lib/raft/types.ts'
import type { PowerCutView } from '../../lib/sim/disk/durable-view.ts'
import { initialLogStart } from '../../lib/storage/log/create-log.ts'
import type { LevelLog } from '../../lib/storage/log/level-log.ts'
import type { OpenedLog } from '../../lib/storage/log/log.ts'
import { RowBatch } from '../../lib/storage/lsm/batch.ts'
import { block, bootstrapResult, chainOf, endOf, identity, persist } from '../helpers/log/log-blocks.ts'
import { key, keysIn, put, SimDiskHarness, synced } from '../helpers/log/sim-disk-harness.ts'

const runs = Number(process.env['FC_RUNS'] ?? 60)
const base = initialLogStart(bootstrapResult)

type Step =
  | { readonly kind: 'append'; readonly counts: readonly number[]; readonly ms: number }
  | { readonly kind: 'cut'; readonly back: number; readonly ms: number }
  | { readonly kind: 'rebase' | 'install' | 'vote'; readonly ms: number }
  | { readonly kind: 'lose' | 'kill' | 'cut-power' }

const ms = fc.constantFrom(0, 0, 0.3, 1, 50)
const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({
      kind: fc.constant('append' as const),
      counts: fc.array(fc.integer({ min: 1, max: 4 }), { minLength: 1, maxLength: 4 }),
      ms
    })
  },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('cut' as const), back: fc.integer({ min: 1, max: 5 }), ms }) },
  {
    weight: 2,
    arbitrary: fc.record({ kind: fc.constantFrom('rebase' as const, 'install' as const, 'vote' as const), ms })
  },
  {
    weight: 2,
    arbitrary: fc.record({ kind: fc.constantFrom('lose' as const, 'kill' as const, 'cut-power' as const) })
  }
)

/** A log with concurrent writes, which crashes and is opened again. */
class Story {
  readonly harness: SimDiskHarness
  #log!: LevelLog
  #blocks: Block[] = []
  #base: LogStart = base
  #term = 1

  constructor(seed: number) {
    this.harness = new SimDiskHarness(seed, { tornChance: 0.3 })
    this.#open()
  }

  get view(): PowerCutView {
    return this.harness.disk.view
  }

  take(step: Step): void {
    switch (step.kind) {
      case 'append':
        this.#append(step.counts)
        break
      case 'cut': {
        const kept = this.#blocks.slice(0, -step.back)
        if (kept.length === this.#blocks.length) return
        this.#blocks = kept
        this.#term++
        this.#write({ truncateAfter: this.#end.index, blocks: this.#next([1, 2]) })
        break
      }
      case 'vote':
        this.#write({ hardState: { term: ++this.#term, vote: null } })
        break
      case 'rebase': {
        const dropped = this.#blocks.shift()
        if (dropped !== undefined) this.#rebase({ ...this.#base, ...endOf(dropped) })
        break
      }
      case 'install':
        this.#blocks = []
        this.#rebase({ ...this.#base, index: this.#log.tail.index + 3, term: ++this.#term, chain: 77 * this.#term })
        break
      case 'lose':
        return this.lose()
      case 'kill':
      case 'cut-power':
        this.harness.crash(step.kind === 'cut-power')
        this.#open()
        return
    }
    this.harness.time.run(step.ms)
  }

  /** Cuts the power, and checks that the log opens with the content that the view had. */
  lose(): void {
    const { view } = this
    const { hardState, acknowledged, base, last } = view
    const ends = Array.from({ length: (last?.index ?? 0) + 3 }, (_, index) => view.endAt(index))
    this.harness.loseAll()
    const opened = this.#open()
    same([opened.restored.hardState, opened.restored.acknowledged], [hardState, acknowledged], 'memory')
    same([opened.base, chained(opened.tail)], [base, chained(last!)], 'base and last')
    const expected = ends.map(() => null as object | null)
    for (const end of [chained(opened.base), ...this.#blocks.map(endOf)]) expected[end.index] = plain(end)
    same(
      ends.map(end => end && plain(end)),
      expected,
      'ends of blocks'
    )
  }

  #open(): OpenedLog {
    const { log, opened } = this.harness.openLog()
    if (!opened.restored.logIntact) throw new Error(opened.warnings.join())
    this.#log = log
    this.#base = opened.base
    this.#blocks = []
    this.#term = Math.max(opened.restored.hardState.term, opened.tail.term)
    const { tail } = opened
    while (this.#end.index < tail.index) {
      const found = this.harness.call<readonly Block[] | null>(done => log.readFromDisk(this.#end.index + 1, 1e9, done))
      this.#blocks.push(...found!)
    }
    return opened
  }

  get #end(): ChainedLogId {
    const last = this.#blocks.at(-1)
    return last === undefined ? chained(this.#base) : endOf(last)
  }

  #append(counts: readonly number[]): void {
    this.#write({ blocks: this.#next(counts) })
  }

  #next(counts: readonly number[]): Block[] {
    return counts.map(count => {
      const next = block(this.#end, this.#term, count)
      this.#blocks.push(next)
      return next
    })
  }

  #write(change: Partial<Persist>): void {
    this.#log.write(persist(change), () => {})
  }

  #rebase(base: LogStart): void {
    this.#base = base
    this.#log.advanceBase(base, () => {})
  }
}

function chained({ index, term, chain }: ChainedLogId): ChainedLogId {
  return { index, term, chain }
}

function plain({ term, chain }: { readonly term: number; readonly chain: number }): object {
  return { term, chain }
}

/** Throws only on a difference: a tap assertion for each comparison would be slow. */
function same(found: unknown, expected: unknown, about: string): void {
  const [a, b] = [JSON.stringify(found), JSON.stringify(expected)]
  if (a !== b) throw new Error(`${about}: ${a} is not ${b}`)
}

t.test('the view shows what opens after a power failure that loses all unsynced writes', async t => {
  const property = fc.property(
    fc.nat(),
    fc.array(step, { minLength: 1, maxLength: 25, size: 'max' }),
    (seed, steps) => {
      const story = new Story(seed)
      for (const each of steps) story.take(each)
      story.lose()
    }
  )
  fc.assert(property, { numRuns: runs })
  t.pass(`${runs} stories`)
})

t.test('a new disk is empty, and a new log begins at its base', async t => {
  const harness = new SimDiskHarness(1)
  const { view } = harness.disk
  t.same([view.metadata, view.incarnation, view.base, view.last, view.endAt(0)], [null, '', null, null, null])
  t.same(
    [view.hardState, view.acknowledged],
    [
      { term: 0, vote: null },
      { index: 0, term: 0, chain: 0 }
    ]
  )
  harness.openLog()
  const { index, term, chain } = base
  t.same([view.incarnation, view.base, view.last], [identity.incarnation, base, { index, term, chain }])
  harness.disk.wipe()
  t.same([view.metadata, view.base, view.endAt(0)], [null, null, null])
})

t.test('a write is issued at once, and durable only after its time', async t => {
  let issued = 0
  const harness = new SimDiskHarness(2, {}, { issued: () => issued++ })
  const { log } = harness.openLog()
  const blocks = chainOf(base, 1, 2)
  const before = issued
  log.write(persist({ blocks }), () => {})
  t.equal(issued, before + 1)
  t.equal(harness.disk.view.endAt(1), null)
  harness.time.run(10)
  t.match(harness.disk.view.endAt(1), { term: 1, chain: blocks[0]!.chain })
})

/** A closed log after several restarts and truncations. All of it is durable and acknowledged. */
function settledLog(seed: number): SimDiskHarness {
  const harness = new SimDiskHarness(seed)
  const { log } = harness.openLog()
  let end: ChainedLogId = base
  const write = (change: Partial<Persist>): void => harness.call<void>(done => log.write(persist(change), done))
  for (let number = 0; number < 12; number++) {
    const blocks = chainOf(end, 1 + number, 1 + harness.below(3))
    write({ blocks })
    end = endOf(blocks.at(-1)!)
    if (harness.below(4) > 0) continue
    const left = blocks.length > 1 ? endOf(blocks[0]!) : { ...end }
    if (left.index === end.index) continue
    // Overwritten by blocks with the same first and last indexes.
    const fresh = blocks.slice(1).map(old => {
      const next = block(left, 2 + number, lastIndexOf(old) - old.first + 1)
      Object.assign(left, endOf(next))
      return next
    })
    write({ truncateAfter: endOf(blocks[0]!).index, blocks: fresh })
    end = left
  }
  harness.time.run(100)
  harness.call<void>(done => log.close(done))
  const { log: again, opened } = harness.openLog()
  // Opening has moved everything to a table. Only blocks from here on can be lost from the write-ahead file.
  const late = chainOf(opened.tail, 20, 6)
  for (const each of late) harness.call<void>(done => again.write(persist({ blocks: [each] }), done))
  const cut = chainOf(endOf(late[3]!), 21, 3)
  harness.call<void>(done => again.write(persist({ truncateAfter: lastIndexOf(late[3]!), blocks: cut }), done))
  harness.time.run(100)
  harness.call<void>(done => again.close(done))
  harness.disk.crash(harness.below)
  return harness
}

for (const kind of ['log-hole', 'log-undo', 'log-tail', 'log-bit'] as const) {
  t.test(`${kind}: the next opening detects the corruption, and the log ends before it`, async t => {
    let found = 0
    for (let seed = 0; seed < 30; seed++) {
      const harness = settledLog(seed)
      const corruption = harness.disk.injectBitRot(kind, harness.below)
      if (corruption === null) {
        t.fail(`nothing to corrupt, seed ${seed}`)
        continue
      }
      const { acknowledged } = harness.disk.view
      const { opened } = harness.openLog()
      if (opened.restored.logIntact || opened.warnings.length === 0) t.fail(`not noticed, seed ${seed}`)
      if (corruption.from > acknowledged.index) t.fail(`it begins above the mark, seed ${seed}`)
      // Blocks that had been overwritten may reappear.
      const exact = kind === 'log-hole' || kind === 'log-bit'
      if (exact && opened.tail.index !== corruption.from - 1) t.fail(`another end, seed ${seed}`)
      found++
    }
    t.equal(found, 30)
  })
}

t.test('a corrupt metadata slot is replaced by the other one', async t => {
  for (let seed = 0; seed < 30; seed++) {
    const harness = settledLog(seed)
    const { hardState, acknowledged, last } = harness.disk.view
    if (harness.disk.injectBitRot('slot', harness.below) === null) t.fail('nothing to corrupt')
    const { opened } = harness.openLog()
    t.same([opened.restored.hardState, opened.restored.logIntact], [hardState, true])
    t.same(chained(opened.tail), last)
    t.ok(opened.restored.acknowledged.index <= acknowledged.index, 'the last acknowledged id, or the one before')
  }
  t.end()
})

t.test('after a flipped bit, a small state is read from the copy of its block, or is not opened', async t => {
  const found = new Set<string>()
  for (let seed = 0; seed < 20; seed++) found.add(stateWithFlippedBit(t, seed))
  t.same([...found].toSorted(), ['not opened', 'read'])
})

function stateWithFlippedBit(t: Test, seed: number): string {
  const harness = new SimDiskHarness(seed)
  t.equal(harness.disk.injectBitRot('state-bit', harness.below), null, 'no state yet')
  const mount = () => harness.disk.mount(harness.time.env('n1')).state('state-1')
  const state = mount()
  harness.call<void>(done => state.open(done))
  const batch = new RowBatch()
  for (const name of ['a', 'b', 'c']) batch.put(key(name), key(name))
  harness.call<void>(done => state.write(batch, true, done))
  harness.call<void>(done => state.close(done))
  t.match(harness.disk.injectBitRot('state-bit', harness.below), { kind: 'state-bit' })
  t.equal(harness.disk.faultCounts['bit-rot'], 1)
  const next = mount()
  const refused = harness.outcome<void>(done => next.open(done)).error
  if (refused !== null) {
    t.match(refused, { code: 'CORRUPT' })
    return 'not opened'
  }
  t.same(next.get(Buffer.from('a')), Buffer.from('a'))
  return 'read'
}

t.test('without a log, log corruption has no effect', async t => {
  const harness = new SimDiskHarness(4)
  const level = harness.level()
  harness.wait(level.batch(put('a'), synced))
  harness.wait(level.close())
  for (const kind of ['log-hole', 'log-undo', 'log-tail', 'log-bit', 'slot'] as const) {
    t.equal(harness.disk.injectBitRot(kind, harness.below), null)
  }
  t.same(keysIn(harness, harness.level()), ['a'])
})
