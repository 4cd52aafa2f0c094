// Finds the jobs that the last commits can affect.
import { spawnSync } from 'node:child_process'
import type { Imports } from './compile.ts'
import { isCommand } from './suites.ts'

const daySeconds = 86_400

/**
 * The files that differ from the last commit, and those that the commits of the day before it have changed. Without a
 * history there are none: the first commit of a shallow clone seems to add every file, and is left out.
 */
export function changedFiles(directory: string): Set<string> {
  const git = (...args: string[]): string => {
    const { status, stdout } = spawnSync('git', args, { cwd: directory, encoding: 'utf8', maxBuffer: 2 ** 28 })
    return status === 0 ? stdout : ''
  }
  const since = Number(git('log', '-1', '--format=%ct')) - daySeconds
  const names = ['--name-only', '--no-renames']
  const committed = git('log', `--max-age=${since}`, '--min-parents=1', '--format=', ...names)
  return new Set(`${committed}\n${git('diff', ...names, 'HEAD')}`.split('\n').filter(Boolean))
}

/**
 * For each affected job, the number of imports between it and the nearest changed file. A command has 0 if it names a
 * changed file. It runs the whole program, so any other change of that affects it too, but less than any test file.
 */
export function distancesOf(
  jobs: readonly string[],
  changed: ReadonlySet<string>,
  imports: Imports
): Map<string, number> {
  const importers = new Map<string, string[]>()
  for (const [file, imported] of imports) {
    for (const each of imported) importers.set(each, [...(importers.get(each) ?? []), file])
  }
  // The loop also visits what it adds, and so goes breadth first.
  const distances = new Map([...changed].map(file => [file, 0]))
  for (const [file, distance] of distances) {
    for (const importer of importers.get(file) ?? [])
      if (!distances.has(importer)) distances.set(importer, distance + 1)
  }
  const hasProgramChanged = [...changed].some(file => /^(lib|bin)\//.test(file))
  const ofCommand = (command: string): number | undefined => {
    if (command.split(/[ ;]/).some(word => changed.has(word))) return 0
    return hasProgramChanged ? imports.size : undefined
  }
  return new Map(
    jobs.flatMap(job => {
      const distance = isCommand(job) ? ofCommand(job) : distances.get(job)
      return distance === undefined ? [] : [[job, distance]]
    })
  )
}
