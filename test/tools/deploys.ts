// Lets a simulated platform deploy, scale and disturb clusters, one for each seed, and shrinks the
// first case that fails.

import { runPlatform, shrinkPlatformCase } from '../helpers/sim/platform/platform.ts'
import { drawCase, drawStormCase, drawTrafficCase, type PlatformCase } from '../helpers/sim/platform/steps.ts'
import { parseCommandLine } from './command-line.ts'

const usage = `npm run deploys -- [options]
  --seeds N    how many clusters (1000)
  --seed N     the first seed (1)
  --steps N    steps of the platform for each seed (3)
  --storms     only clusters whose faults overlap
  --traffic    only deploys of one container
  --case JSON  runs this case, as a failure has printed it, and prints all that happens`

const { values } = parseCommandLine('npm run deploys', {
  options: {
    seeds: { type: 'string', default: '1000' },
    seed: { type: 'string', default: '1' },
    steps: { type: 'string', default: '3' },
    storms: { type: 'boolean', default: false },
    traffic: { type: 'boolean', default: false },
    case: { type: 'string' },
    help: { type: 'boolean', default: false }
  }
})

const linesShown = 60

async function replay(platformCase: PlatformCase, linesMax: number): Promise<boolean> {
  const { violation, lines } = await runPlatform(platformCase)
  console.log([...lines.slice(-linesMax), violation?.message ?? 'no violation'].join('\n'))
  return violation === null
}

async function runSeeds(first: number, count: number, steps: number): Promise<boolean> {
  const sums = { writes: 0, restores: 0, exits: 0 }
  const waits: number[] = []
  const gaps: number[] = []
  for (let seed = first; seed < first + count; seed++) {
    const drawn = (values.storms ? drawStormCase : values.traffic ? drawTrafficCase : drawCase)(seed, steps)
    const report = await runPlatform(drawn).catch((cause: unknown) => {
      throw new Error(`seed ${seed} has crashed`, { cause })
    })
    if (report.violation !== null) {
      const smallest = await shrinkPlatformCase(drawn, report.violation.invariant)
      await replay(smallest, linesShown)
      console.log(
        `seed ${seed} violates ${report.violation.invariant}: npm run deploys -- --case '${JSON.stringify(smallest)}'`
      )
      return false
    }
    for (const name of ['writes', 'restores', 'exits'] as const) sums[name] += report[name]
    waits.push(...(report.switchWaitsMs ?? []))
    if (report.orderlyGapMs > 0) gaps.push(Math.round(report.orderlyGapMs))
    if ((seed - first + 1) % 100 === 0) console.log(`seeds ${first} to ${seed} have passed`)
  }
  const { writes, restores, exits } = sums
  console.log(
    `${count} seeds, ${writes} acknowledged writes, no violation; the longest pause of orderly steps is ${summaryOf(gaps)}`
  )
  console.log(
    `${restores} restores and ${exits} exits; the longest wait after a switch of traffic is ${summaryOf(waits)}`
  )
  return true
}

function summaryOf(timesMs: readonly number[]): string {
  const sorted = timesMs.map(Math.round).toSorted((a, b) => a - b)
  return `${sorted[sorted.length >> 1] ?? 0} ms in the median, at most ${sorted.at(-1) ?? 0} ms`
}

const [first, count, steps] = [values.seed, values.seeds, values.steps].map(Number) as [number, number, number]
if (values.help) console.log(usage)
else if (![first, count, steps].every(each => Number.isSafeInteger(each) && each >= 0)) {
  console.error('--seed, --seeds and --steps take whole numbers')
  process.exitCode = 2
} else if (values.storms && values.traffic) {
  console.error('--storms and --traffic cannot be combined')
  process.exitCode = 2
} else {
  const passed = await (values.case === undefined
    ? runSeeds(first, count, steps)
    : replay(JSON.parse(values.case), Number.POSITIVE_INFINITY))
  process.exitCode = passed ? 0 : 1
}
