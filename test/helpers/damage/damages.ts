// Ten ways in which a disk, a clean-up or a partial restore damages a file or subdirectory of a data directory.
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'

/** The same file or subdirectory in older copies of the data directory, where it may be absent. */
export interface OlderPaths {
  readonly earlierRun: string
  readonly sameRun: string
}

/** Returns false if it does not apply to this path, or would change nothing. */
type Damage = (path: string, older: OlderPaths) => boolean

const isDirectory = (path: string): boolean => statSync(path).isDirectory()

function edit(path: string, change: (bytes: Buffer) => Buffer): boolean {
  if (isDirectory(path)) return false
  const before = readFileSync(path)
  const after = change(Buffer.from(before))
  writeFileSync(path, after)
  return !after.equals(before)
}

function remove(path: string): boolean {
  rmSync(path, { recursive: true })
  return true
}

function empty(path: string): boolean {
  if (!isDirectory(path)) return edit(path, () => Buffer.alloc(0))
  remove(path)
  mkdirSync(path)
  return true
}

function flip(bytes: Buffer): Buffer {
  bytes[bytes.length >> 1]! ^= 4
  return bytes
}

function replace(path: string, older: string): boolean {
  if (!existsSync(older)) return false
  if (!isDirectory(path)) return edit(path, () => readFileSync(older))
  remove(path)
  cpSync(older, path, { recursive: true })
  return true
}

/** Files that the older directory does not have stay. */
function overlay(path: string, older: string): boolean {
  if (!existsSync(older) || !isDirectory(path)) return false
  cpSync(older, path, { recursive: true })
  return true
}

export const damages: Readonly<Record<string, Damage>> = {
  deleted: remove,
  emptied: empty,
  'cut in half': path => edit(path, bytes => bytes.subarray(0, bytes.length >> 1)),
  'without its last byte': path => edit(path, bytes => bytes.subarray(0, -1)),
  'with a first page of zeros': path => edit(path, bytes => bytes.fill(0, 0, Math.min(4096, bytes.length))),
  'with a flipped bit': path => edit(path, flip),
  'from an earlier run': (path, { earlierRun }) => replace(path, earlierRun),
  'from earlier in the run': (path, { sameRun }) => replace(path, sameRun),
  'overlaid from an earlier run': (path, { earlierRun }) => overlay(path, earlierRun),
  'overlaid from earlier in the run': (path, { sameRun }) => overlay(path, sameRun)
}
