// Paths with `/` between their parts on every platform. Use these for a path that is compared with a text or a pattern.
import { readdirSync } from 'node:fs'
import { relative, sep } from 'node:path'

export function portable(path: string): string {
  return path.replaceAll(sep, '/')
}

export function relativePath(from: string, to: string): string {
  return portable(relative(from, to))
}

/** The sorted paths of all files and directories below a directory, relative to it. */
export function pathsUnder(directory: string | URL): string[] {
  return readdirSync(directory, { recursive: true, encoding: 'utf8' }).map(portable).toSorted()
}

/** The same without hidden files, which editors and file managers leave among the sources. */
export function visiblePathsUnder(directory: string | URL): string[] {
  return pathsUnder(directory).filter(path => !/(^|\/)\./.test(path))
}
