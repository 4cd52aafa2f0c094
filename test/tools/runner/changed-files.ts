// Lists the files that have changed recently, so that their long jobs run before those of other files.
import { spawnSync } from 'node:child_process'

const daySeconds = 86_400

/**
 * Returns the uncommitted files, and those of the commits within a day before the newest one. A fresh clone cannot tell
 * which commits an earlier run has checked.
 */
export function changedFiles(): string[] {
  const [newest] = linesOfGit('log', '-1', '--format=%ct')
  const committed = linesOfGit('log', `--max-age=${Number(newest) - daySeconds}`, '--name-only', '--format=')
  return [...new Set([...committed, ...linesOfGit('diff', '--name-only', 'HEAD')])]
}

/** Without Git, there are no lines, which only affects the order of the jobs. */
function linesOfGit(...args: string[]): string[] {
  const { status, stdout } = spawnSync('git', args, { encoding: 'utf8' })
  return status === 0 ? stdout.split('\n').filter(Boolean) : []
}
