// Changes that share a sync have the same effect as if each were written alone, wherever the power fails.
import assert from 'node:assert/strict'
import { isDeepStrictEqual } from 'node:util'
import fc from 'fast-check'
import { t } from 'tap'
import type { Done } from '../../../lib/base/env.ts'
import { type ChainedLogId, type HardState, unknownLogId } from '../../../lib/raft/types.ts'
import type { LevelLog } from '../../../lib/storage/log/level-log.ts'
import { type MetadataStore, openMetadata } from '../../../lib/storage/log/metadata/metadata-store.ts'
import { chainOf, endOf, identity, persist } from '../../helpers/log/log-blocks.ts'
import { SimDiskHarness } from '../../helpers/log/sim-disk-harness.ts'
import { freshSeeds } from '../../helpers/seeds.ts'

interface Change {
  readonly kind: 'append' | 'term' | 'vote' | 'truncate' | 'compact' | 'snapshot'
  readonly removed: number
  readonly appended: number
  /** With this change, a leader completes a log that was corrupt. */
  readonly completes: boolean
}

const changeArbitrary: fc.Arbitrary<Change> = fc.record({
  kind: fc.constantFrom('append', 'term', 'vote', 'vote', 'truncate', 'truncate', 'truncate', 'compact', 'snapshot'),
  removed: fc.integer({ min: 1, max: 3 }),
  appended: fc.nat(2),
  completes: fc.boolean()
})

/** Makes changes without waiting for them, and records the expected content after each. */
class Writer {
  readonly states: { readonly hardState: HardState; readonly chains: readonly number[]; readonly isIntact: boolean }[] =
    []
  /** The position in `states` of the last change that the log has reported as durable. */
  reported = 0
  readonly #log: LevelLog
  #hardState: HardState = { term: 0, vote: null }
  /** The base, and the end of each block. */
  #ends: ChainedLogId[]
  #isIntact: boolean

  constructor(log: LevelLog, isIntact: boolean) {
    this.#isIntact = isIntact
    this.#log = log
    this.#ends = [log.tail]
    this.#record()
  }

  get isIdle(): boolean {
    return this.reported === this.states.length - 1
  }

  /** The disk may still have the block that one replaces, so a read has to find it in memory until it is durable. */
  checkUnwrittenBlocks(): void {
    const { chains } = this.states[this.reported]!
    for (const end of this.#ends.slice(1).filter(({ chain }) => !chains.includes(chain))) {
      assert.deepEqual(this.#log.readCached(end.index, 1)?.map(endOf), [end])
    }
  }

  make({ kind, removed, appended, completes }: Change): void {
    const count = Math.min(removed, this.#ends.length - 1)
    if (kind === 'compact') return this.#advanceBase(this.#ends.slice(count))
    const staysInTerm = kind === 'append' || (kind === 'vote' && this.#hardState.vote === null)
    const term = this.#hardState.term + (staysInTerm ? 0 : 1)
    const hardState = kind === 'append' ? null : { term, vote: kind === 'vote' ? 'n2.00000000000000bb' : null }
    this.#hardState = hardState ?? this.#hardState
    if (kind === 'truncate') this.#ends.length -= count
    const tail = this.#ends.at(-1)!
    const blocks = chainOf(tail, term, appended)
    this.#ends.push(...blocks.map(endOf))
    const truncateAfter = kind === 'truncate' ? tail.index : null
    const markIntact = completes && !this.#isIntact
    this.#isIntact ||= completes
    this.#log.write(persist({ hardState, truncateAfter, blocks, markIntact }), this.#record())
    if (kind === 'snapshot') this.#advanceBase([{ index: this.#ends[count]!.index + 1, term, chain: term }])
  }

  #advanceBase(ends: ChainedLogId[]): void {
    this.#ends = ends
    this.#log.advanceBase({ ...this.#log.base, ...ends[0]! }, this.#record())
  }

  #record(): Done {
    const position = this.states.length
    this.states.push({
      hardState: this.#hardState,
      chains: this.#ends.map(({ chain }) => chain),
      isIntact: this.#isIntact
    })
    return error => {
      assert.ifError(error)
      assert.equal(++this.reported, position, 'changes are reported in order')
    }
  }
}

/** Opens a copy of the disk, as a power failure would leave it now. */
function checkDurableContent({ disk }: SimDiskHarness, { states, reported }: Writer): void {
  const copy = new SimDiskHarness(1)
  copy.disk.copyFrom(disk)
  const { base, tail, restored, warnings } = copy.openLog().opened
  if (states[reported]!.isIntact) assert.deepEqual(warnings, [])
  const allowed = states.slice(reported).filter(({ isIntact }) => isIntact || !restored.logIntact)
  const position = allowed.findIndex(({ chains }) => chains[0] === base.chain && chains.at(-1) === tail.chain)
  assert.ok(position >= 0, 'the blocks are those of the last reported change, or of a later one')
  const isCurrent = allowed.slice(position).some(({ hardState }) => isDeepStrictEqual(hardState, restored.hardState))
  assert.ok(isCurrent, 'term and vote are at least as recent as the blocks')
}

/** Makes the log one that may have lost acknowledged entries. */
function distrustLog(harness: SimDiskHarness): void {
  const { log } = harness.openLog()
  harness.call<void>(done => log.close(done))
  const env = harness.time.env('n1')
  const slots = harness.disk.mount(env).metadataSlots()
  const store = harness.call<MetadataStore>(done => openMetadata(slots, env, identity, done))
  harness.call<void>(done => store.save({ acknowledged: unknownLogId }, done))
  harness.call<void>(done => store.close(done))
}

t.test('each reported term, vote and block survives a power failure at any moment of a group commit', async t => {
  const bursts = fc.array(fc.array(changeArbitrary, { minLength: 1, maxLength: 6 }), { minLength: 1, maxLength: 3 })
  const property = fc.property(fc.noShrink(fc.nat()), fc.boolean(), bursts, (seed, isIntact, bursts) => {
    const harness = new SimDiskHarness(seed)
    if (!isIntact) distrustLog(harness)
    const writer = new Writer(harness.openLog().log, isIntact)
    for (const burst of [[{ kind: 'term', removed: 0, appended: 6, completes: false } as const], ...bursts]) {
      for (const change of burst) writer.make(change)
      harness.time.until(() => {
        checkDurableContent(harness, writer)
        writer.checkUnwrittenBlocks()
        return writer.isIdle
      })
      assert.ok(writer.isIdle, 'every change is reported')
      // Only a log that has recorded its last acknowledged entry can mistake a truncation for a loss.
      harness.time.run(100)
    }
  })
  for (const seed of [1, ...freshSeeds(1)]) t.doesNotThrow(() => fc.assert(property, { seed, numRuns: 30 }))
})
