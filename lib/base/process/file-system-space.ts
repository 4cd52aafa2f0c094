// Reads how large a file system is, and how much of it is free.
import { statfs } from 'node:fs/promises'
import { dirname } from 'node:path'
import { promisify } from 'node:util'

export interface FileSystemSpace {
  readonly sizeBytes: number
  /** Bytes that this user can still write. */
  readonly freeBytes: number
}

/** Size and free space of the file system of a directory, which need not exist yet. */
export async function readFileSystemSpace(path: string): Promise<FileSystemSpace> {
  for (let at = path; ; at = dirname(at)) {
    try {
      const facts = await statfs(at)
      const unit = await blockUnit(at, facts)
      return { sizeBytes: facts.blocks * unit, freeBytes: facts.bavail * unit }
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT' || dirname(at) === at) throw error
    }
  }
}

const pageBytes = 4_096
const knownUnits = new Map<string, number>()

/**
 * The unit in which a file system counts its blocks. Node 20 and 22 do not report it (`frsize`). It differs from
 * `bsize` where that is the preferred size of a transfer, as with FUSE; then the program `stat` is asked once.
 */
export async function blockUnit(
  path: string,
  { bsize, frsize = 0 }: { readonly bsize: number; readonly frsize?: number }
): Promise<number> {
  if (frsize > 0) return frsize
  if (bsize <= pageBytes || process.platform !== 'linux') return bsize
  let unit = knownUnits.get(path)
  if (unit === undefined) {
    const { execFile } = process.getBuiltinModule('node:child_process')
    const asked = promisify(execFile)('stat', ['-f', '-c', '%S', path]).catch(() => ({ stdout: '' }))
    unit = Number((await asked).stdout) || bsize
    knownUnits.set(path, unit)
  }
  return unit
}
