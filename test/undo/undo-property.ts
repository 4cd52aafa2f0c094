// The property of `undo --writes`: records, indexes and counters agree at every revision, whatever is taken back.
//
// Each round lets the application write and then takes back a random selection. Some rounds are compared with a plain
// model of the rule. In others the application keeps writing, while the undo or the leader is killed.
import { isDeepStrictEqual } from 'node:util'
import { Random } from '../../lib/base/random.ts'
import type { Client } from '../../lib/client/client.ts'
import { check } from '../../lib/sim/oracle/violation.ts'
import { receiptKey } from '../../lib/undo/writes/receipt.ts'
import { SimClients } from '../helpers/sim/sim-clients.ts'
import { type SimulatedTerms, SimulatedUndo, summaryOf } from './simulated-undo.ts'
import { changeTicket, type DeskState, deskFault, tenants } from './ticket-desk.ts'

interface Commit {
  readonly keys: readonly string[]
  readonly isUndo: boolean
  readonly state: DeskState
}

const prefixes = ['', 'seats/', 'by-status/closed/', 'b/', 'b/ids/', ...tenants.map(tenant => `${tenant}tickets/`)]

/** Returns how many transactions were taken back and kept in the rounds that are compared with the model. */
export async function checkUndoProperty(seed: number): Promise<{ undone: number; kept: number }> {
  const trial = new Trial(await new SimClients(seed).awaitBootstrap(), seed)
  for (let round = 0; round < 3; round++) {
    await trial.compareWithModel()
    await trial.undoDuringFaults()
    await trial.undoAnUndo()
    await trial.undoAnySpan()
  }
  return trial.totals
}

class Trial {
  readonly totals = { undone: 0, kept: 0 }
  readonly #sim: SimClients
  readonly #seed: number
  readonly #random: Random
  readonly #db: Client
  readonly #undo: SimulatedUndo
  /** The commits by their revision. An empty store has revision 1. */
  readonly #commits: Commit[] = [0, 1].map(() => ({ keys: [], isUndo: false, state: new Map() }))

  constructor(sim: SimClients, seed: number) {
    this.#sim = sim
    this.#seed = seed
    this.#random = new Random(seed, 'undo')
    this.#db = sim.client().db
    this.#undo = new SimulatedUndo(sim)
  }

  async compareWithModel(): Promise<void> {
    const after = await this.#write(4)
    // The span may end between an increment and the ticket that uses its number.
    const until = Math.max(after, (await this.#write(16)) - this.#random.below(2))
    const last = await this.#write(3)
    const terms = { prefix: this.#prefix(), after, until: this.#random.chance(0.5) ? until : undefined }
    const expected = modelOf(this.#commits, terms)
    const preview = await this.#undo.run({ ...terms, isPreview: true })
    this.#check((await this.#observe()) === last, 'the preview has written')
    const report = await this.#undo.run(terms)
    this.#check(isDeepStrictEqual(summaryOf(report), summaryOf(preview)), 'the run differs from its preview')
    const { state } = this.#commits[await this.#observe()]!
    const kept = report.kept.map(({ revision }) => revision)
    this.#check(isDeepStrictEqual({ state, kept, undone: report.undone }, expected), 'the run differs from the model')
    this.totals.undone += report.undone
    this.totals.kept += kept.length
    if (report.undone === 0) return
    const again = await this.#repeat(terms)
    this.#check(again.alreadyUndone === report.undone, 'the second run does not recognize the work of the first')
  }

  async undoDuringFaults(): Promise<void> {
    const [sim, random] = [this.#sim, this.#random]
    const terms = { prefix: this.#prefix(), after: await this.#observe(), until: await this.#write(24) }
    let batches = 0
    let hasEnded = false
    const first = this.#undo.start({ ...terms, progress: () => batches++ })
    const ended = first.result.finally(() => (hasEnded = true))
    await sim.cluster.runAsync(10_000, () => batches > 0 || hasEnded)
    const writing = Promise.all([this.#changeTickets(5), this.#changeTickets(5)])
    await sim.rest(random.below(30))
    const crashed = random.chance(0.4) ? sim.cluster.leader : null
    crashed?.crash('power')
    const isKilled = random.chance(0.5)
    if (isKilled) first.kill()
    await sim.end(Promise.all([writing, this.#undo.start(terms).result, isKilled || ended]))
    crashed?.start()
    // The receipt of a killed run would otherwise expire in a later round, which counts revisions.
    await sim.end(this.#db.delete(receiptKey))
    await this.#observe()
    const written = new Set<string>()
    for (const { keys, isUndo, state } of this.#commits.slice(terms.until + 1)) {
      this.#check(!isUndo || !keys.some(key => written.has(key)), 'the undo has overwritten a later write')
      for (const key of isUndo ? [] : keys) written[state.has(key) ? 'add' : 'delete'](key)
    }
    await this.#repeat(terms)
  }

  async undoAnUndo(): Promise<void> {
    const [start, middle, end] = [await this.#observe(), await this.#write(5), await this.#write(7)]
    for (const after of [start, end, middle]) {
      await this.#undo.run({ prefix: '', after, until: await this.#observe() })
      const { state } = this.#commits[await this.#observe()]!
      this.#check(isDeepStrictEqual(state, this.#commits[after]!.state), `the state is not that of revision ${after}`)
      if (after !== end) continue
      const { undone } = await this.#undo.run({ prefix: '', after: middle, until: end })
      this.#check(undone === end - middle, 'transactions that are in effect again cannot be taken back')
    }
  }

  /** The span may contain earlier undos, and may begin or end in the middle of one. */
  async undoAnySpan(): Promise<void> {
    const last = await this.#observe()
    const after = 1 + this.#random.below(last)
    const terms = { prefix: this.#prefix(), after, until: Math.max(after, last - this.#random.below(20)) }
    await this.#undo.run(terms)
    await this.#repeat(terms)
  }

  async #repeat(terms: SimulatedTerms): ReturnType<SimulatedUndo['run']> {
    const last = await this.#write(3)
    const report = await this.#undo.run(terms)
    this.#check((await this.#observe()) === last, 'a second run has written')
    return report
  }

  #prefix(): string {
    return prefixes[this.#random.below(prefixes.length)]!
  }

  async #changeTickets(count: number): Promise<void> {
    for (let done = 0; done < count; done++) await changeTicket(this.#db, this.#random)
  }

  async #write(count: number): Promise<number> {
    await this.#sim.end(this.#changeTickets(count))
    return this.#observe()
  }

  /** Checks the invariant at each new revision, and returns the last one. */
  #observe(): Promise<number> {
    const commits = this.#commits
    const read = async (): Promise<number> => {
      const { revision: last } = await this.#db.read('any')
      if (last < commits.length) return last
      for await (const { revision, changes } of this.#db.watch({
        prefix: '',
        fromRevision: commits.length,
        lost: 'throw',
        undecodable: 'skip'
      })) {
        const entries = changes.map(({ entry }) => entry).filter(({ key }) => key !== receiptKey)
        const state = new Map(commits.at(-1)!.state)
        for (const { key, value } of entries) setOrDelete(state, key, value)
        const fault = deskFault(state)
        this.#check(fault === null, `at revision ${revision}, ${fault}`)
        commits.push({ keys: entries.map(({ key }) => key), isUndo: entries.length < changes.length, state })
        if (revision === last) break
      }
      return last
    }
    return this.#sim.end(read())
  }

  #check(holds: boolean, fault: string): void {
    check(holds, 'IF4', () => `seed ${this.#seed}: ${fault}`)
  }
}

/** Applies the rule to a span without earlier undos. */
function modelOf(commits: readonly Commit[], { prefix, after, until = commits.length }: SimulatedTerms) {
  const result = { state: new Map(commits.at(-1)!.state), kept: [] as number[], undone: 0 }
  const staying = new Set<string>()
  let doesPutStay = false
  for (let revision = commits.length - 1; revision > after; revision--) {
    const { keys, state } = commits[revision]!
    const isIncrement = keys.some(key => key.endsWith('/ids/last'))
    const isSelected = revision <= until && keys.some(key => key.startsWith(prefix))
    if (isSelected && !keys.some(key => staying.has(key)) && !(isIncrement && doesPutStay)) {
      for (const key of keys) setOrDelete(result.state, key, commits[revision - 1]!.state.get(key) ?? null)
      result.undone++
    } else {
      for (const key of keys) staying.add(key)
      doesPutStay ||= keys.some(key => state.has(key))
      if (isSelected) result.kept.push(revision)
    }
  }
  return result
}

function setOrDelete(state: Map<string, string>, key: string, value: string | null): void {
  if (value === null) state.delete(key)
  else state.set(key, value)
}
