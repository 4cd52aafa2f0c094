// Computes the figures of the workload `quiet` from its turns.
import { quantileOf, ratioOf, type Spread, spreadOf } from '../testbed/spread.ts'
import { type CallName, callNames } from './applications/application.ts'
import type { Turn } from './system.ts'

interface Cost {
  readonly system: string
  readonly cpuMs: Spread
  readonly wakeUps: Spread
}

interface CallFigures extends Cost {
  readonly call: CallName
  readonly count: number
  /** The median time of the calls of each round. */
  readonly timeMs: Spread
  readonly p99Ms: number
  /** The median in the zone of the leader or primary; null if no instance has found itself there. */
  readonly besideLeaderMs: number | null
  readonly elsewhereMs: number | null
}

/** The figures of `system` divided by those of `against` in the same round. */
interface CallRatios {
  readonly call: CallName
  readonly system: string
  readonly against: string
  readonly time: Spread | null
  readonly cpu: Spread | null
  readonly wakeUps: Spread | null
}

export interface QuietFigures {
  readonly calls: readonly CallFigures[]
  /** The cost of a second without calls. */
  readonly idle: readonly Cost[]
  /** The same with the timers of the benchmark. Its median is what the cost of calls leaves out. */
  readonly baseline: readonly Cost[]
  readonly ratios: readonly CallRatios[]
}

type CostName = 'cpuMs' | 'wakeUps'

/** The turns are in the order of their rounds. */
export function figuresOf(turns: readonly Turn[]): QuietFigures {
  const systems = [...new Set(turns.map(({ system }) => system))]
  const select = (system: string, call: Turn['call']) =>
    turns.filter(turn => turn.system === system && turn.call === call)
  const calls = callNames
    .filter(call => turns.some(turn => turn.call === call))
    .flatMap(call =>
      systems.map(system => ({ call, system, ...callFiguresOf(select(system, call), select(system, 'none')) }))
    )
  const costsOf = (call: Turn['call']): Cost[] =>
    systems.map(system => {
      const own = select(system, call)
      return { system, cpuMs: costPerSecond(own, 'cpuMs'), wakeUps: costPerSecond(own, 'wakeUps') }
    })
  const ratios = calls.flatMap(own => calls.filter(other => isCompared(own, other)).map(other => ratiosOf(own, other)))
  return { calls, idle: costsOf('idle'), baseline: costsOf('none'), ratios }
}

/** The cost of a call leaves out what the system spends in the same time of the `baseline`. */
function callFiguresOf(turns: readonly Turn[], baseline: readonly Turn[]): Omit<CallFigures, 'call' | 'system'> {
  const costPerCall = (name: CostName): Spread => {
    const perMs = costPerSecond(baseline, name).median / 1_000
    return spreadOf(turns.map(turn => (turn[name] - perMs * turn.elapsedMs) / timesOf(turn).length))
  }
  const medianIn = (place: 'besideLeaderMs' | 'elsewhereMs'): number | null => {
    const times = turns.flatMap(turn => turn[place])
    return times.length === 0 ? null : quantileOf(times, 0.5)
  }
  const all = turns.flatMap(timesOf)
  return {
    count: all.length,
    timeMs: spreadOf(turns.map(turn => quantileOf(timesOf(turn), 0.5))),
    p99Ms: quantileOf(all, 0.99),
    besideLeaderMs: medianIn('besideLeaderMs'),
    elsewhereMs: medianIn('elsewhereMs'),
    cpuMs: costPerCall('cpuMs'),
    wakeUps: costPerCall('wakeUps')
  }
}

function costPerSecond(turns: readonly Turn[], name: CostName): Spread {
  return spreadOf(turns.map(turn => (1_000 * turn[name]) / turn.elapsedMs))
}

function timesOf({ besideLeaderMs, elsewhereMs }: Turn): number[] {
  return [...besideLeaderMs, ...elsewhereMs]
}

/** stretto is compared with every system, and every system with PostgreSQL. */
function isCompared(own: CallFigures, other: CallFigures): boolean {
  return own !== other && own.call === other.call && (own.system === 'stretto' || other.system === 'postgres')
}

function ratiosOf(own: CallFigures, other: CallFigures): CallRatios {
  const divide = (name: CostName | 'timeMs'): Spread | null => {
    // In short turns, the noise of the baseline can exceed the cost of the calls. A ratio then means nothing.
    if (own[name].min <= 0 || other[name].min <= 0) return null
    return ratioOf(own[name], other[name])
  }
  const { call, system } = own
  return {
    call,
    system,
    against: other.system,
    time: divide('timeMs'),
    cpu: divide('cpuMs'),
    wakeUps: divide('wakeUps')
  }
}
