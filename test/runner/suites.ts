// Decides which test files a command runs: the quick ones, all, or those whose turn it is in continuous integration.
import { readdirSync } from 'node:fs'
import { relative } from 'node:path'
import { root } from './compile.ts'

/**
 * What `npm test` runs: each guarantee and interface with real processes, and the tests of all parts below the store.
 */
const quick = 'guarantees adapters base client raft protocol network storage state node script'.split(' ')
/** Their directories that `npm test` leaves out. */
const slow = ['test/state/kv/', 'test/state/application/', 'test/node/run/']

/** Long files that take turns in `.ci/run`, one group each day. Each group takes about three minutes. */
const turns = [
  'cluster/overload cluster/abort cluster/history offline/salvage deploy/prometheus sim/simulate cluster/browser',
  'offline/repair cluster/cli bin/sim cluster/full-disk server/conversion-space node/run/vanished-data cluster/malformed-traffic',
  'cluster/lost-disks offline/recover cluster/faults deploy/kubernetes bin/process-end cluster/console etcd/import'
].map(group => group.split(' ').map(name => `test/${name}.test.ts`))

export function takesTurns(file: string): boolean {
  return turns.some(group => group.includes(file))
}

export function isQuick(file: string): boolean {
  return quick.includes(file.split('/')[1]!) && !slow.some(directory => file.startsWith(directory))
}

/**
 * Paths select the files that begin with one of them, `--all` all files, and `--rest` those that are not quick. Without
 * any of these, the quick files run. `--day=N` leaves out the long files whose turn is on another day.
 */
export function chooseFiles(args: readonly string[]): string[] {
  const all = readdirSync('test', { recursive: true, encoding: 'utf8' })
    .filter(name => name.endsWith('.test.ts'))
    .map(name => `test/${name}`)
    .toSorted()
  const paths = args.filter(arg => !arg.startsWith('-')).map(path => relative(root, path))
  if (paths.length > 0) return all.filter(file => paths.some(path => file.startsWith(path)))
  const day = args.map(arg => /^--day=(\d+)$/.exec(arg)?.[1]).find(Boolean)
  const postponed = day === undefined ? [] : turns.toSpliced(Number(day) % turns.length, 1).flat()
  const due = all.filter(file => !postponed.includes(file))
  if (args.includes('--rest')) return due.filter(file => !isQuick(file))
  return args.includes('--all') ? due : due.filter(isQuick)
}
