// The durations of test files and other jobs: those that are committed, and those that runs in this clone measure.
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { root } from './compile.ts'

/** Seconds on the clock, and seconds of CPU time, which include the processes that the job has started. */
export interface Duration {
  readonly seconds: number
  readonly cpuSeconds: number
}

export type Durations = ReadonlyMap<string, Duration>

export const recordedFile = join(root, 'test/tools/runner/durations.tsv')
export const measuredFile = join(root, '.tap/durations.tsv')

/** Nine of ten test files take less, so that a new file begins early. It counts as one that never waits. */
const unknown: Duration = { seconds: 10, cpuSeconds: 10 }

export function durationOf(job: string, durations: Durations): Duration {
  return durations.get(job) ?? unknown
}

/** Reads lines of seconds, CPU seconds and job. */
export function readDurations(file: string): Durations {
  if (!existsSync(file)) return new Map()
  const rows = readFileSync(file, 'utf8').matchAll(/^([\d.]+)\t([\d.]+)\t(.+)$/gm)
  return new Map(
    [...rows].map(([, seconds, cpuSeconds, job]) => [
      job!,
      { seconds: Number(seconds), cpuSeconds: Number(cpuSeconds) }
    ])
  )
}

/** Replaces the file in one step, because another run may read it. */
export function writeDurations(file: string, durations: Durations): void {
  const rows = [...durations.keys()].toSorted().map(job => {
    const { seconds, cpuSeconds } = durationOf(job, durations)
    return `${seconds.toFixed(1)}\t${cpuSeconds.toFixed(1)}\t${job}\n`
  })
  mkdirSync(dirname(file), { recursive: true })
  writeFileSync(`${file}.${process.pid}`, `seconds\tCPU\tjob\n${rows.join('')}`)
  renameSync(`${file}.${process.pid}`, file)
}
