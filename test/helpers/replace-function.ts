// Replaces functions of `node:fs`, for disks that fail or are full.
import fileSystem, { fstatSync, statSync } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import type { Test } from 'tap'

/** Replaces a function of `node:fs` until the end of the test, or until the returned function is called. */
export function replaceFunction(
  t: Test,
  name: 'fsync' | 'readFile' | 'readSync' | 'rename' | 'write' | 'writeSync',
  replacement: unknown
): () => void {
  const original = fileSystem[name]
  const set = (value: unknown): void => {
    Object.assign(fileSystem, { [name]: value })
    syncBuiltinESMExports()
  }
  const restore = (): void => set(original)
  t.teardown(restore)
  set(replacement)
  return restore
}

const sectorBytes = 4096

/** Until the end of the test, the disk refuses to read one sector of the file, by promises and by `readSync`. */
export async function loseSector(t: Test, path: string, sector: number): Promise<void> {
  const { ino } = statSync(path)
  const refuse = (file: number, length: number, position: number): void => {
    const isHit = position < (sector + 1) * sectorBytes && position + length > sector * sectorBytes
    if (isHit && fstatSync(file).ino === ino) throw Object.assign(new Error('EIO: i/o error, read'), { code: 'EIO' })
  }
  const { readSync } = fileSystem
  type Arguments = readonly [bytes: Uint8Array, offset: number, length: number, position: number]
  replaceFunction(t, 'readSync', (file: number, ...given: Arguments) => {
    refuse(file, given[2], given[3])
    return readSync(file, ...given)
  })
  const handle = await open(path, 'r')
  const prototype = Object.getPrototypeOf(handle) as Pick<FileHandle, 'read'>
  await handle.close()
  const { read } = prototype
  t.teardown(() => Object.assign(prototype, { read }))
  Object.assign(prototype, {
    async read(this: FileHandle, ...given: Arguments) {
      refuse(this.fd, given[2], given[3])
      return Reflect.apply(read, this, given) as unknown
    }
  })
}
