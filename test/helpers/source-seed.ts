// Derives a seed from the committed sources. Unlike the hash of the commit, it is also known in a copy without `.git`,
// which therefore runs the cases that continuous integration has run.
import { spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { visiblePathsUnder } from './portable-paths.ts'

/** A thousand times the seed still fits into 32 bits. */
const seedCount = 1_000_000

/** Edits change the seed only once they are committed, so a failing case stays while its bug is being fixed. */
export function seedOfSources(directory: string): number {
  const ids = committedObjectIds(directory) ?? computedObjectIds(directory)
  return createHash('sha256').update(ids.toSorted().join()).digest().readUInt32BE() % seedCount
}

/** Returns null if Git is missing or does not know the directory. */
function committedObjectIds(cwd: string): string[] | null {
  const { status, stdout } = spawnSync('git', ['ls-tree', '-r', 'HEAD'], { cwd, encoding: 'utf8' })
  return status === 0 ? stdout.match(/\b[\da-f]{40}(?=\t.*\.ts$)/gm) : null
}

/** Returns the ids that Git would give to the sources. */
function computedObjectIds(directory: string): string[] {
  return visiblePathsUnder(directory)
    .filter(path => path.endsWith('.ts'))
    .map(path => readFileSync(join(directory, path)))
    .map(content => createHash('sha1').update(`blob ${content.length}\0`).update(content).digest('hex'))
}
