// The rule of `undo --writes`, taken literally: a replay of the recorded writes without the chosen transactions gives
// the state of the store, apart from the differences that the report names. Each of those must have a recorded cause.
import { deepEqual, equal, ok } from 'node:assert/strict'
import { Random } from '../../lib/base/random.ts'
import type { Client } from '../../lib/client/client.ts'
import { check } from '../../lib/sim/oracle/violation.ts'
import type { NamedKey } from '../../lib/undo/writes/numbers.ts'
import type { UndoReport } from '../../lib/undo/writes/undo-report.ts'
import type { KeptTransaction } from '../../lib/undo/writes/undo-rule.ts'
import { declareIndex } from '../helpers/client/declare-index.ts'
import { SimClients } from '../helpers/sim/sim-clients.ts'
import { BookingService, bookingIn, counterKey, totalKey } from './booking-service.ts'
import { queuePrefix, type RecordedWrite, RecordedWrites, removesOnlyRun } from './recorded-writes.ts'
import { type SimulatedTerms, SimulatedUndo, summaryOf } from './simulated-undo.ts'

const subtractTotal: NamedKey = { key: totalKey, isPrefix: false, treatment: 'subtract' }
const leaveCounter: NamedKey = { key: counterKey, isPrefix: false, treatment: 'leave' }

/** Returns the kinds of outcomes that have occurred. */
export async function checkReplayProperty(seed: number): Promise<Set<string>> {
  const trial = new ReplayTrial(await new SimClients(seed, 1).awaitBootstrap(), seed)
  await trial.run().catch((error: unknown) => check(false, 'IF4', () => `seed ${seed}: ${(error as Error).stack}`))
  return trial.outcomes
}

class ReplayTrial {
  readonly outcomes = new Set<string>()
  readonly #sim: SimClients
  readonly #random: Random
  readonly #db: Client<Uint8Array>
  readonly #undo: SimulatedUndo
  readonly #service: BookingService
  readonly #record = new RecordedWrites()
  #dropped = new Set<RecordedWrite>()

  constructor(sim: SimClients, seed: number) {
    this.#sim = sim
    this.#random = new Random(seed, 'replay')
    this.#undo = new SimulatedUndo(sim)
    this.#db = this.#undo.connect().db
    this.#service = new BookingService(sim.client().db, this.#random)
  }

  async run(): Promise<void> {
    await this.#sim.end(declareIndex(this.#db, 'bookings/', ['seat'], { unique: true }))
    await this.#sim.end(this.#db.increment(totalKey, 0))
    const origin = await this.#write(5)
    for (let round = 0; round < 6; round++) {
      const terms = await this.#writeMistake(origin)
      const [before, dropped] = [this.#record.revision, new Set(this.#dropped)]
      await this.#undoAndCompare(terms)
      if (this.#random.chance(0.6)) continue
      await this.#reverse(before, dropped)
      if (this.#random.chance(0.5)) await this.#undoAndCompare(terms)
    }
    await this.#drain()
  }

  /** The selection may reach back over earlier undos. */
  async #writeMistake(origin: number): Promise<SimulatedTerms> {
    const random = this.#random
    const start = this.#record.revision
    const until = await this.#write(10)
    await this.#write(random.below(3))
    const namedKeys = [subtractTotal, leaveCounter].filter(() => random.chance(0.7))
    if (random.chance(0.5))
      return {
        prefix: random.chance(0.5) ? '' : 'bookings/',
        after: random.chance(0.3) ? origin : start,
        until,
        namedKeys
      }
    const after = origin + random.below(start - origin + 1)
    const span = { prefix: '', after, until, namedKeys }
    return { ...span, revisions: new Set(this.#chosenBy(span).filter(() => random.chance(0.8))) }
  }

  async #undoAndCompare(terms: SimulatedTerms): Promise<void> {
    const preview = await this.#undo.run({ ...terms, isPreview: true })
    const report = await this.#undo.run(terms)
    await this.#observe()
    if (!report.kept.some(({ reason }) => reason === 'index'))
      deepEqual(summaryOf(report), summaryOf(preview), 'the run does what its preview has shown')
    for (const revision of this.#chosenBy(terms))
      if (!report.kept.some(kept => kept.revision === revision)) this.#drop(revision, terms, report)
    deepEqual(this.#record.state, this.#record.replayWithout(this.#dropped))
    for (const kept of report.kept) ok(this.#hasCause(kept, terms), `nothing explains ${JSON.stringify(kept)}`)
    for (const [key, value] of report.keys)
      equal(this.#record.state.get(key), typeof value === 'string' ? undefined : Buffer.from(value).toString())
    for (const { reason } of [...report.kept, ...report.untouchedJobs]) this.outcomes.add(reason)
    if (report.returnedJobs.length > 0) this.outcomes.add('returned')

    const { length } = this.#record.writes
    equal((await this.#undo.run(terms)).undone, 0)
    await this.#observe()
    equal(this.#record.writes.length, length, 'a second run changes nothing')
  }

  /** Takes the writes of a transaction out of the replay, except those that the report has to name. */
  #drop(revision: number, { namedKeys = [] }: SimulatedTerms, report: UndoReport): void {
    for (const write of this.#staying().filter(each => each.revision === revision)) {
      const { key } = write
      const later = this.#staying().filter(each => each.key === key && each.revision > revision)
      if (key === counterKey && namedKeys.includes(leaveCounter)) ok(report.leftKeys.has(key))
      else if (key.startsWith('job/') && later.length > 0) {
        const named = report.untouchedJobs.find(job => job.key === queuePrefix + key)
        ok(named !== undefined, `${key} of revision ${revision} stays without a word`)
        const isChanged = later.every(({ by }) => by !== 'worker') && later.at(-1)!.after !== undefined
        if (isChanged && !removesOnlyRun(write)) equal(named.reason, 'changed')
        if (later.every(removesOnlyRun)) this.outcomes.add('removedWithRun')
      } else {
        ok(later.length === 0 || (key === totalKey && namedKeys.includes(subtractTotal)), `${key} has a later write`)
        if (later.length > 0) this.outcomes.add('subtracted')
        this.#dropped.add(write)
      }
    }
  }

  #hasCause({ revision, reason, key, changedAt }: KeptTransaction, terms: SimulatedTerms): boolean {
    const { namedKeys = [] } = terms
    const { writes, state } = this.#record
    const own = writes.filter(write => write.revision === revision)
    if (reason === 'index') {
      const { seat } = bookingIn(own.find(write => write.key.startsWith('bookings/'))!.before)
      return [...state].some(([other, value]) => other.startsWith('bookings/') && bookingIn(value).seat === seat)
    }
    if (namedKeys.some(named => named.key === key)) return false
    // After a subtraction, the total has a value that it has never had before, which is a write like any other.
    const later = [...this.#staying(), ...writes.filter(write => write.by === 'undo' && write.key === totalKey)].filter(
      write => write.revision > revision && !removesOnlyRun(write)
    )
    if (reason === 'conflict') return later.some(write => write.key === key)
    const { before = '0', after } = own.find(write => write.key === key)!
    const mayBeUsed = later.length > 0 || this.#looksLikeReplacement(changedAt, terms)
    return reason === 'counterInUse' && Number(after) > Number(before) && mayBeUsed
  }

  /**
   * After the span, the undo reads no earlier values. It then cannot tell a promotion from a replacement that keeps the
   * job's place, unless a chosen transaction has shown it that job.
   */
  #looksLikeReplacement(revision: number | undefined, terms: SimulatedTerms): boolean {
    const { promotions, writes } = this.#record
    const chosen = this.#chosenBy(terms)
    const isKnown = (key: string): boolean => writes.some(write => write.key === key && chosen.includes(write.revision))
    return promotions.some(each => each.revision === revision && revision > terms.until! && !isKnown(each.key))
  }

  /** Takes back the last undo, sometimes from below a later change of the total. */
  async #reverse(after: number, dropped: Set<RecordedWrite>): Promise<void> {
    const until = this.#record.revision
    if (this.#random.chance(0.5)) await this.#sim.end(this.#db.increment(totalKey, 0))
    const { kept } = await this.#undo.run({ prefix: '', after, until, namedKeys: [subtractTotal] })
    await this.#observe()
    deepEqual(kept, [])
    this.#dropped = dropped
    deepEqual(this.#record.state, this.#record.replayWithout(dropped))
  }

  /** Each job that is left must run, and no job twice. */
  async #drain(): Promise<void> {
    const { reminders, started } = this.#service
    const jobs = [...this.#record.state].filter(([key]) => key.startsWith('job/'))
    const expected = [...started, ...jobs.map(([, data]) => Number(data))]
    await this.#sim.end(Promise.all([reminders.resume(), ...jobs.map(([key]) => reminders.runNow(key.slice(4)))]))
    for (let step = 0; step < 100 && started.length < expected.length; step++) {
      this.#service.completeJobs()
      await this.#sim.rest(100)
    }
    deepEqual(new Set(started), new Set(expected))
    equal(new Set(started).size, started.length, 'no job has run twice')
  }

  /** Returns revisions, newest first. */
  #chosenBy({ prefix, after, until, revisions }: SimulatedTerms): number[] {
    const writes = this.#record.writes.filter(({ by, key }) => by === 'application' && key.startsWith(prefix))
    const all = [...new Set(writes.map(({ revision }) => revision))].toReversed()
    return all.filter(revision => revision > after && revision <= until! && revisions?.has(revision) !== false)
  }

  #staying(): RecordedWrite[] {
    return this.#record.writes.filter(write => write.by !== 'undo' && !this.#dropped.has(write))
  }

  /** The queue is paused afterwards, so that a preview and its run see the same jobs. Claimed jobs keep running. */
  async #write(count: number): Promise<number> {
    const service = this.#service
    await this.#sim.end(service.reminders.resume())
    for (let done = 0; done < count; done++) {
      await this.#sim.end(service.write())
      if (this.#random.chance(0.15)) service.completeJobs()
    }
    await this.#sim.end(service.reminders.pause())
    await this.#sim.rest(100)
    return this.#observe()
  }

  #observe(): Promise<number> {
    return this.#sim.end(this.#record.read(this.#db))
  }
}
