// Runs the cases of a benchmark one after another. It treats all systems alike, so that their figures compare:
//
// - Each system is prepared and warmed up by the same code, before the first round. They take turns at that too, or the
//   first one would be idle for long after its warm-up, and the last one not at all.
// - All systems of a case keep running and take turns, because the speed of a shared machine changes within minutes.
//   Their order is reversed from round to round, and a ratio compares only turns of one round.
// - Work that a system has deferred, such as a compaction, gets time to end before the turn of another one.
// - A result is reported as soon as its case has ended, so an error or an interruption loses only the current case.
import { errorText } from '../../lib/base/errors/usage-error.ts'
import { awaitIdle } from './host.ts'
import { compareSystems, type Result, type SystemResult, summarize } from './result.ts'
import { Testbed } from './testbed.ts'
import { Timetable } from './timetable.ts'
import type { Case, Sample, System, Turn } from './workload.ts'
import { Zones } from './zones.ts'

export interface PlannedCase extends Case {
  readonly workload: string
  readonly systems: readonly string[]
}

export interface SkippedCase extends Pick<Result, 'workload' | 'title' | 'parameters'> {
  readonly why: string
}

export interface RunListener {
  progress(doneShare: number, leftMs: number, what: string): void
  result(result: Result): void
  skipped(skipped: SkippedCase): void
}

/** The running systems of one fixture. */
interface Stage {
  readonly name: string
  readonly testbed: Testbed
  readonly zones: Zones
  readonly systems: Map<string, System>
}

/** The expected time for the start of one system. */
const startMs = 2_500
const idleness = { cores: 0.25, lookMs: 50, waitMsMax: 2_000 }

export class Runner {
  /** The median time of an echo from another zone; null until the first case has been prepared. */
  roundTripMs: number | null = null
  readonly expectedMs: number
  readonly #cases: readonly PlannedCase[]
  readonly #delayMs: number
  readonly #timetable: Timetable
  readonly #begunAt = performance.now()
  #stage: Stage | null = null
  #isStopped = false

  /** @throws UsageError if a system lacks a program, a package or a build */
  constructor(cases: readonly PlannedCase[], delayMs: number, limitMs = Number.POSITIVE_INFINITY) {
    for (const { fixture, systems } of cases) for (const name of systems) fixture.starterOf(name)
    this.#cases = cases
    this.#delayMs = delayMs
    this.expectedMs = cases.reduce((sum, each, at) => sum + expectedMsOf(each, cases[at - 1]), 0)
    this.#timetable = new Timetable(this.expectedMs, limitMs)
  }

  /** Call `stop` afterwards, also after an error. */
  async run(listener: RunListener): Promise<void> {
    for (const [at, each] of this.#cases.entries()) {
      const why = each.obstacle?.() ?? null
      if (why === null) listener.result(await this.#measure(each, listener))
      else {
        this.#timetable.complete(expectedMsOf(each, this.#cases[at - 1]))
        listener.skipped({ workload: each.workload, title: each.title, parameters: each.parameters, why })
      }
    }
  }

  /** Ends all processes and removes their data. The listener hears nothing more, even if a case is under way. */
  async stop(): Promise<void> {
    this.#isStopped = true
    await this.#stage?.testbed.stop()
  }

  async #measure(planned: PlannedCase, listener: RunListener): Promise<Result> {
    const { workload, title, systems } = planned
    const timeFactor = this.#timetable.timeFactor(this.#elapsedMs())
    const step: Step = async (name, expectedMs, work) => {
      this.#checkRunning()
      listener.progress(this.#timetable.doneShare, this.#timetable.leftMs(this.#elapsedMs()), `${workload}, ${title}`)
      const outcome = await work().catch((cause: unknown) => {
        throw new Error(`${name} has failed in the workload ${workload}: ${errorText(cause)}`, { cause })
      })
      this.#checkRunning()
      this.#timetable.complete(expectedMs)
      return outcome
    }
    const samples = new Map<string, Sample[]>()
    for (let round = 0; round < planned.rounds; round++) {
      const turn = { round, timeFactor }
      if (round === 0 || planned.startsEachRound) await this.#prepare(planned, turn, step)
      for (const name of orderOf(systems, turn)) {
        const others = systems.filter(other => other !== name)
        await Promise.all(
          others.map(other => step(other, 0, async () => await awaitIdle(this.#system(other).pids ?? [], idleness)))
        )
        const sample = await step(name, planned.turnMs, () => planned.measure(this.#system(name), turn))
        if (sample !== null) samples.set(name, [...(samples.get(name) ?? []), sample])
      }
    }
    return await this.#finish(planned, samples, step)
  }

  async #prepare(planned: PlannedCase, turn: Turn, step: Step): Promise<void> {
    const { fixture, startsEachRound, prepareMs = 0 } = planned
    if (startsEachRound || this.#stage?.name !== fixture.name) {
      await this.#stage?.testbed.stop()
      this.#checkRunning()
      const testbed = new Testbed()
      this.#stage = { name: fixture.name, testbed, zones: new Zones(testbed, this.#delayMs > 0), systems: new Map() }
    }
    const { testbed, zones, systems } = this.#stage
    // Without the delay, a warm-up makes more calls in its time.
    await zones.setDelay(0)
    await takeTurns(orderOf(planned.systems, turn), async (name, yieldTurn) => {
      if (!systems.has(name))
        systems.set(name, await step(name, startMs, () => fixture.starterOf(name)(testbed, zones)))
      await step(name, prepareMs, async () => await planned.prepare?.(this.#system(name), turn, yieldTurn))
    })
    await zones.setDelay(this.#delayMs)
    this.roundTripMs ??= await zones.measureRoundTrip()
  }

  async #finish(planned: PlannedCase, samples: ReadonlyMap<string, Sample[]>, step: Step): Promise<Result> {
    const { workload, title, parameters, metrics, processes } = planned
    const systems: SystemResult[] = []
    for (const [name, rounds] of samples) {
      const system = this.#system(name)
      const final = await step(name, 0, async () => await planned.finish?.(system))
      const last = rounds.at(-1)!
      const all = [...rounds.slice(0, -1), { ...last, figures: { ...last.figures, ...final } }]
      systems.push({ name, description: system.description, ...summarize(all, metrics[0]) })
    }
    const comparisons = systems.slice(1).map(other => compareSystems(systems[0]!, other, metrics[0]))
    return { workload, title, parameters, processes, metrics, systems, comparisons }
  }

  #system(name: string): System {
    return this.#stage!.systems.get(name)!
  }

  #elapsedMs(): number {
    return performance.now() - this.#begunAt
  }

  #checkRunning(): void {
    if (this.#isStopped) throw new Error('the benchmark has stopped')
  }
}

/** Runs some work of one system, and reports the progress. */
type Step = <Outcome>(system: string, expectedMs: number, work: () => Promise<Outcome>) => Promise<Outcome>

/** New systems also start in this order, so that none always has more time to settle before its turn. */
function orderOf(systems: readonly string[], { round }: Turn): readonly string[] {
  return round % 2 === 0 ? systems : systems.toReversed()
}

/** Runs the work of one system at a time. A system that yields continues after each of the others has had a turn. */
async function takeTurns(
  systems: readonly string[],
  work: (system: string, yieldTurn: () => Promise<void>) => Promise<void>
): Promise<void> {
  const waiting: (() => void)[] = []
  const awaitTurn = (): Promise<void> => new Promise(resolve => void waiting.push(resolve))
  const yieldTurn = (): Promise<void> => {
    const turn = awaitTurn()
    waiting.shift()!()
    return turn
  }
  const all = systems.map(async system => {
    await awaitTurn()
    await work(system, yieldTurn)
    waiting.shift()?.()
  })
  waiting.shift()?.()
  await Promise.all(all)
}

function expectedMsOf(planned: PlannedCase, previous: PlannedCase | undefined): number {
  const { fixture, systems, rounds, turnMs, prepareMs = 0 } = planned
  if (planned.startsEachRound) return systems.length * rounds * (startMs + prepareMs + turnMs)
  const started = systems.filter(name => previous?.fixture.name !== fixture.name || !previous.systems.includes(name))
  return started.length * startMs + systems.length * (prepareMs + rounds * turnMs)
}
