// Power failures at any file operation: the state that opens is the last flushed one or newer, and the log completes
// it.
import assert from 'node:assert/strict'
import fc from 'fast-check'
import { t } from 'tap'
import { toHex } from '../../../lib/base/bytes.ts'
import type { Done } from '../../../lib/base/env.ts'
import type { Index } from '../../../lib/raft/types.ts'
import { KvMachine } from '../../../lib/state/kv/kv-machine.ts'
import type { CommandBatch } from '../../../lib/state/state-machine.ts'
import { SimDiskHarness } from '../../helpers/log/sim-disk-harness.ts'
import type { VersionOneCommand } from '../../helpers/machine/kv-writes.ts'
import { rowsOnDisk } from '../../helpers/sim/state-image.ts'
import { bytes, Records } from './harness.ts'
import { commandArbitrary } from './model.ts'

const runs = Number(process.env['FC_RUNS'] ?? 60)

/** A number compacts the log up to this part of what is flushed. */
type Step = readonly VersionOneCommand[] | number | 'flush' | 'restart'

const stepArbitrary: fc.Arbitrary<Step> = fc.oneof(
  { weight: 5, arbitrary: fc.array(commandArbitrary, { minLength: 1, maxLength: 4 }) },
  { weight: 5, arbitrary: fc.constant('flush' as const) },
  { weight: 1, arbitrary: fc.double({ min: 0, max: 1, noNaN: true }) },
  { weight: 1, arbitrary: fc.constant('restart' as const) }
)

/** A machine on a simulated disk whose power fails after so many file operations. */
class Story {
  hasPower = true
  readonly batches: CommandBatch[] = []
  readonly flushes = new Set<Index>([0])
  acknowledged: Index = 0
  readonly #harness: SimDiskHarness
  readonly #log = new Records()
  #machine: KvMachine
  #operationsLeft: number

  constructor(seed: number, operations = Number.POSITIVE_INFINITY) {
    this.#operationsLeft = operations
    const issued = (): void => {
      if (--this.#operationsLeft === 0) this.cutPower()
    }
    this.#harness = new SimDiskHarness(seed, { tornChance: 0.3 }, { issued })
    this.#machine = this.#mount()
    this.#call(done => this.#machine.open(done))
  }

  play(step: Step): void {
    if (step === 'restart') {
      this.#harness.crash(false)
      this.replay(this.open())
    } else if (step === 'flush') this.flush(this.batches.length)
    else if (typeof step === 'number') {
      this.#machine.compacted(Math.floor(step * this.acknowledged))
      this.#harness.time.run(1000)
    } else {
      this.batches.push(this.#log.commands(step))
      this.replay(this.batches.length - 1)
    }
  }

  cutPower(): void {
    this.hasPower = false
    this.#operationsLeft = Number.POSITIVE_INFINITY
    this.#harness.crash(true)
  }

  /** Opens the state in a new process; gives the last record that it contains, or 0 if the power fails meanwhile. */
  open(): Index {
    this.hasPower = true
    this.#machine = this.#mount()
    let last: Index = 0
    this.#call<void>(done =>
      this.#machine.open((error, { durable }) => {
        last = durable.index
        done(error)
      })
    )
    return last
  }

  /** Applies the records from here on, as the log gives them. */
  replay(after: Index, batches: readonly CommandBatch[] = this.batches): void {
    for (const batch of batches.slice(after)) {
      if (this.hasPower) this.#call(done => this.#machine.apply([batch], done))
    }
  }

  flush(index: Index): void {
    this.flushes.add(index)
    this.#call<void>(done => this.#machine.flush({ term: 1, index }, bytes('sidecar'), done))
    if (this.hasPower) this.acknowledged = index
  }

  /** All entries on the disk. */
  get entries(): string[] {
    const rows = rowsOnDisk(this.#harness.disk.states.get('state-1')!)
    return rows.filter(([key]) => key[2] === 1).map(([key, value]) => `${toHex(key)} ${toHex(value)}`)
  }

  /** Waits until the call has ended or the power has failed. */
  #call<T>(start: (done: Done<T>) => void): void {
    let ended = false
    start(error => {
      if (error !== null) throw error
      ended = true
    })
    this.#harness.time.until(() => ended || !this.hasPower)
  }

  #mount(): KvMachine {
    const env = this.#harness.time.env('n1')
    return new KvMachine(this.#harness.disk.mount(env).state('state-1'), env)
  }
}

interface Seen {
  cuts: number
  /** The state was newer than the last flush that was reported: the power failed in between. */
  newer: number
  incomplete: number
}

/**
 * Cuts the power after this many operations of the disk, and compares what is left with a machine
 * that never lost power.
 */
function checkCut(steps: readonly Step[], operations: number, seed: number, seen: Seen): void {
  const story = new Story(seed, operations)
  for (const step of steps) if (story.hasPower) story.play(step)
  if (story.hasPower) story.cutPower()
  else seen.cuts++
  const { batches, acknowledged, flushes } = story
  const index = story.open()
  assert.ok(index >= acknowledged && flushes.has(index), `record ${index} after the flush of ${acknowledged}`)
  if (index > acknowledged) seen.newer++
  if (index < batches.length) seen.incomplete++

  const whole = new Story(0)
  whole.replay(0, batches.slice(0, index))
  if (index > 0) whole.flush(index)
  assert.deepEqual(story.entries, whole.entries)
  for (const each of [story, whole]) {
    each.replay(index, batches)
    each.flush(batches.length)
  }
  assert.deepEqual(story.entries, whole.entries)
}

const stepsArbitrary = fc.array(stepArbitrary, { minLength: 5, maxLength: 30, size: 'max' })

void t.test(
  'after a power failure at any write the state is the last flushed one or newer, and the log completes it',
  async t => {
    const seen = { cuts: 0, newer: 0, incomplete: 0 }
    const property = fc.property(
      stepsArbitrary,
      fc.integer({ min: 1, max: 150 }),
      fc.nat(),
      (steps, operations, seed) => checkCut(steps, operations, seed, seen)
    )
    fc.assert(property, { numRuns: runs * 2 })
    t.ok(seen.cuts > runs / 20, `${seen.cuts} cuts`)
    t.ok(seen.incomplete > runs / 20, `${seen.incomplete} incomplete`)
  }
)

void t.test('the same for each operation of one run, also between a flush and its callback', async t => {
  const [steps] = fc.sample(stepsArbitrary, { numRuns: 1, seed: 4 })
  const seen = { cuts: 0, newer: 0, incomplete: 0 }
  for (let operations = 1; operations === seen.cuts + 1; operations++)
    checkCut([...steps!, 'flush'], operations, 1, seen)
  t.ok(seen.cuts > 20 && seen.newer > 0, `${seen.cuts} cuts, ${seen.newer} newer`)
})
