// Declares one schedule again and again, while it waits or during an extra run, and compares it with a model.
//
// Each step changes at most one option, because a second change would hide that the first was overlooked.
import { isDeepStrictEqual } from 'node:util'
import { Random } from '../../lib/base/random.ts'
import { check } from '../../lib/sim/oracle/violation.ts'
import { SimQueue } from '../helpers/sim/sim-queues.ts'
import { pick } from '../sim/collections/records.ts'

const hourMs = 3_600_000
const hoursAheadOfUtc = { UTC: 0, 'Asia/Dubai': 4, 'Asia/Tokyo': 9 }
const choices = {
  kind: ['cron', 'every'],
  /** The hour of the day, or the length of the interval. */
  hours: [10, 13, 20],
  timeZone: ['UTC', 'Asia/Dubai', 'Asia/Tokyo'],
  data: ['a', 'b'],
  priority: [1, 2],
  group: ['g', 'h']
} as const

type Definition = { readonly [Name in keyof typeof choices]: (typeof choices)[Name][number] }

function timingOf({ kind, hours, timeZone }: Definition) {
  return kind === 'cron' ? { cron: `0 ${hours} * * *`, timeZone } : { every: hours * hourMs }
}

function optionsOf(definition: Definition) {
  return { ...timingOf(definition), priority: definition.priority, group: definition.group }
}

/** The hour of the next run. All steps take place in hour 0 of virtual time. */
function nextHour(planned: number, before: Definition, after: Definition, isRunning: boolean): number {
  if (isDeepStrictEqual(timingOf(before), timingOf(after))) return planned
  if (after.kind === 'cron') return after.hours - hoursAheadOfUtc[after.timeZone]
  // A new interval never postpones a run that is already waiting for its time.
  return isRunning ? after.hours : Math.min(planned, after.hours)
}

export async function checkRedeclarationProperty(seed: number, steps: number): Promise<void> {
  const random = new Random(seed, 'redeclarations')
  const q = await SimQueue.withSeed(seed)
  const { sim, queue } = q
  const declare = (definition: Definition) => sim.end(queue.schedule('s', definition.data, optionsOf(definition)))
  let endRun = (): void => {}
  q.work(() => new Promise<void>(resolve => (endRun = resolve)))

  let before: Definition = { kind: 'cron', hours: 10, timeZone: 'UTC', data: 'a', priority: 1, group: 'g' }
  let [hour, runs] = [10, 0]
  await declare(before)
  for (let step = 0; step < steps; step++) {
    const [name, values] = pick(random, Object.entries(choices))
    const after: Definition = { ...before, [name]: pick<unknown>(random, values) }
    const isRunning = random.chance(0.3)
    if (isRunning) {
      await sim.end(queue.runNow('s'))
      await q.untilStarted(++runs)
    }
    const outcome = await declare(after)
    if (isRunning) {
      endRun()
      await sim.rest(200)
    }

    hour = nextHour(hour, before, after, isRunning)
    const isSame = before.data === after.data && isDeepStrictEqual(optionsOf(before), optionsOf(after))
    const expected = [isSame ? 'unchanged' : 'updated', hour, runs, after.data, after.priority, after.group]
    const { time, data, priority, group } = (await sim.end(queue.get('s')))!
    const found = [outcome, Math.floor(time / hourMs), q.runs.length, data, priority, group]
    const details = { seed, step, before, after, isRunning, expected, found }
    check(
      isDeepStrictEqual(found, expected),
      'IF3',
      () => `the schedule differs from its model: ${JSON.stringify(details)}`
    )
    before = after
  }
}
