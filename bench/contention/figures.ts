// Computes the figures of the workload `contention` from its turns.
import { rounded } from '../measure.ts'
import { quantileOf, ratioOf, type Spread, spreadOf } from '../testbed/spread.ts'
import type { Tally } from './callers.ts'
import type { Turn } from './system.ts'

/** Except for the rate, these figures take the calls of all rounds together. */
interface CallFigures extends Omit<Turn, 'tallies'> {
  readonly commits: number
  readonly commitsPerSecond: Spread
  /** The runs of failed calls count too. Null if no call has committed. */
  readonly runsPerCommit: number | null
  /** The most runs of one call. */
  readonly runsMax: number
  readonly p99Ms: number
  readonly failed: number
  readonly errorCodes: readonly string[]
}

/** The rate of stretto divided by another one in the same round. */
interface RateRatio extends Pick<Turn, 'call' | 'callers'> {
  /** Another system, or `single caller` for stretto itself with one caller. */
  readonly against: string
  /** Null if the other has committed nothing in some round. */
  readonly ratio: Spread | null
}

export interface ContentionFigures {
  readonly calls: readonly CallFigures[]
  readonly ratios: readonly RateRatio[]
}

/** The turns are in the order of their rounds. */
export function figuresOf(turns: readonly Turn[]): ContentionFigures {
  const caseOf = ({ call, callers }: Turn): string => `${call} ${callers}`
  const systems = [...new Set(turns.map(({ system }) => system))]
  const calls = [...new Set(turns.map(caseOf))].flatMap(name =>
    systems.map(system => callFiguresOf(turns.filter(turn => turn.system === system && caseOf(turn) === name)))
  )
  const ratios = calls
    .filter(({ system }) => system === 'stretto')
    .flatMap(own => calls.filter(other => isCompared(own, other)).map(other => rateRatioOf(own, other)))
  return { calls, ratios }
}

function callFiguresOf(turns: readonly Turn[]): CallFigures {
  const { call, callers, system } = turns[0]!
  const all = turns.flatMap(({ tallies }) => tallies)
  const commits = sumOf(all, 'commits')
  const failures = all.flatMap(tally => tally.failures)
  return {
    call,
    callers,
    system,
    commits,
    commitsPerSecond: spreadOf(
      turns.map(({ tallies }) => (1_000 * sumOf(tallies, 'commits')) / maxOf(tallies, 'elapsedMs'))
    ),
    runsPerCommit: commits === 0 ? null : rounded(sumOf(all, 'runs') / commits, 2),
    runsMax: maxOf(all, 'runsMax'),
    p99Ms: quantileOf(
      all.flatMap(({ timesMs }) => timesMs),
      0.99
    ),
    failed: failures.length,
    errorCodes: [...new Set(failures)]
  }
}

function sumOf(tallies: readonly Tally[], name: 'commits' | 'runs'): number {
  return tallies.reduce((sum, tally) => sum + tally[name], 0)
}

function maxOf(tallies: readonly Tally[], name: 'elapsedMs' | 'runsMax'): number {
  return Math.max(...tallies.map(tally => tally[name]))
}

function isCompared(own: CallFigures, other: CallFigures): boolean {
  if (own === other || own.call !== other.call) return false
  return other.callers === (other.system === own.system ? 1 : own.callers)
}

function rateRatioOf(own: CallFigures, other: CallFigures): RateRatio {
  return {
    call: own.call,
    callers: own.callers,
    against: other.system === own.system ? 'single caller' : other.system,
    ratio: other.commitsPerSecond.min > 0 ? ratioOf(own.commitsPerSecond, other.commitsPerSecond) : null
  }
}
