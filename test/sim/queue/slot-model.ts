// The whole rule for the next job, checked with several workers that have several slots each.
//
// The history of the store does not show when a handler ends, so `replay.ts` cannot tell how many jobs of a group have
// slots. Here the test ends each handler itself. After each of its steps, no slot may be free while a job can start,
// and the jobs that have started must follow the rule in some order.
import { Random } from '../../../lib/base/random.ts'
import { check } from '../../../lib/sim/oracle/violation.ts'
import { SimQueue } from '../../helpers/sim/sim-queues.ts'

interface Job {
  readonly serial: number
  readonly priority: number
  readonly group: (typeof groups)[number]
  /** The step that has added it. */
  readonly step: number
}

interface Run {
  readonly job: Job
  readonly worker: number
  readonly step: number
  readonly end: () => void
}

interface Situation {
  readonly waiting: readonly Job[]
  readonly running: readonly Run[]
}

const groups = [
  undefined,
  { name: 'ordered', concurrency: 1 },
  { name: 'narrow', concurrency: 2 },
  { name: 'a' },
  { name: 'b' }
]
const stepCount = 60
/** Longer than a worker may overlook what others have changed. */
const overlookMs = 300

/** Returns the number of starts. @throws if one of them breaks the rule */
export async function runSlotSeed(seed: number): Promise<number> {
  const random = new Random(seed, 'slots')
  const q = await SimQueue.withSeed(seed)
  const slots = Array.from({ length: 1 + (seed % 3) }, () => 2 + random.below(4))
  const usedGroups = groups.filter((_, at) => at < 2 || seed % 2 === 1 || random.chance(0.3))
  const model = new SlotModel(slots)
  for (const [worker, concurrency] of slots.entries())
    q.work(({ data }) => new Promise<void>(end => model.started(data as number, worker, end)), { concurrency })
  await q.sim.rest(overlookMs)
  for (; model.step < stepCount; model.step++) {
    const { waiting, running } = model.situation
    const adds = running.length === 0 || random.below(2 + waiting.length) < 2
    if (adds) {
      const newJob = (): Job =>
        model.add(usedGroups[random.below(usedGroups.length)], random.chance(0.3) ? 1 + random.below(2) : 0)
      const jobs = Array.from({ length: 1 + random.below(14) }, newJob)
      await q.sim.end(
        q.db.transact(tx => jobs.map(({ serial, group, priority }) => tx.in(q.queue).add(serial, { group, priority })))
      )
    } else model.end(running[random.below(running.length)]!)
    await q.sim.rest(adds || slots.length > 1 ? overlookMs : 40)
    await q.sim.cluster.runAsync(overlookMs, () => model.isSettled)
    model.judge(`seed ${seed}`)
  }
  return q.runs.length
}

class SlotModel {
  step = 0
  /** Without the starts of the current step. */
  situation: Situation = { waiting: [], running: [] }
  readonly #slots: readonly number[]
  readonly #jobs: Job[] = []
  readonly #history: Run[] = []
  #starts: Run[] = []
  /** A job that has ended in this step, and whose worker cannot know that its group was full. */
  #unstored: Run | undefined

  constructor(slots: readonly number[]) {
    this.#slots = slots
  }

  get isSettled(): boolean {
    const after = this.#starts.reduce(withStart, this.situation)
    return nextJobsOf(after).length === 0 || after.running.length === this.#slots.reduce((sum, count) => sum + count)
  }

  add(group: Job['group'], priority: number): Job {
    const job = { serial: this.#jobs.length, group, priority, step: this.step }
    this.#jobs.push(job)
    this.situation = { ...this.situation, waiting: [...this.situation.waiting, job] }
    return job
  }

  started(serial: number, worker: number, end: () => void): void {
    this.#starts.push({ job: this.#jobs[serial]!, worker, step: this.step, end })
  }

  end(run: Run): void {
    const running = this.situation.running.filter(other => other !== run)
    this.situation = { ...this.situation, running }
    if (running.some(({ job, worker }) => job.group === run.job.group && worker !== run.worker)) this.#unstored = run
    run.end()
  }

  judge(name: string): void {
    const { situation } = this
    const unstored = this.#unstored && {
      ...situation,
      running: [...situation.running, { ...this.#unstored, worker: -1 }]
    }
    const describe = (fault: string) => () =>
      `${name}, step ${this.step}: ${fault}: ${JSON.stringify({ starts: this.#starts, ...situation })}`
    check(this.isSettled, 'IF3', describe('a slot stays free'))
    const isRight =
      this.#hasOrder(situation, this.#starts) || (unstored !== undefined && this.#hasOrder(unstored, this.#starts))
    check(isRight, 'IF3', describe('the starts break the rule'))
    this.situation = this.#starts.reduce(withStart, situation)
    this.#history.push(...this.#starts)
    this.#starts = []
    this.#unstored = undefined
  }

  #hasOrder(situation: Situation, starts: readonly Run[]): boolean {
    const mayBeFirst = (run: Run, at: number): boolean =>
      this.#mayStart(situation, run) && this.#hasOrder(withStart(situation, run), starts.toSpliced(at, 1))
    return starts.length === 0 || starts.some(mayBeFirst)
  }

  /** Workers that have collided choose at random among equals, so only a single one must keep their order. */
  #mayStart(situation: Situation, { job, worker }: Run): boolean {
    const isAlone = this.#slots.length === 1
    const own = situation.running.filter(run => run.worker === worker)
    const load = ({ group }: Job): number => own.filter(run => run.job.group === group).length
    const servedAt = ({ group }: Job): number =>
      [...this.#history, ...own].reduce((last, run) => (run.job.group === group ? Math.max(last, run.step) : last), -1)
    // A group gets a new place when it is no longer full, or gets a more urgent job.
    const hasWaitedLonger = (other: Job): boolean =>
      isAlone && other.group?.concurrency === undefined && Math.max(other.step, servedAt(other)) < servedAt(job)
    const precedes = (other: Job): boolean =>
      (other.priority - job.priority || load(job) - load(other) || Number(hasWaitedLonger(other))) > 0
    const next = nextJobsOf(situation)
    const isNext = next.includes(job) || (!isAlone && job.group === undefined && situation.waiting.includes(job))
    return own.length < this.#slots[worker]! && isNext && !next.some(precedes)
  }
}

/** The first job of each group that is below its concurrency. */
function nextJobsOf({ waiting, running }: Situation): Job[] {
  const inOrder = waiting.toSorted((a, b) => b.priority - a.priority)
  return groups
    .filter(group => running.filter(({ job }) => job.group === group).length < (group?.concurrency ?? Infinity))
    .flatMap(group => inOrder.find(job => job.group === group) ?? [])
}

function withStart({ waiting, running }: Situation, run: Run): Situation {
  return { waiting: waiting.filter(job => job !== run.job), running: [...running, run] }
}
