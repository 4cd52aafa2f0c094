// Keeps LevelDB from losing a write-ahead file that it cannot open.
//
// When LevelDB opens a database, it replays these files. If it cannot open one, for example because the application has
// just taken the last descriptor, it only notes that in its text log, and then deletes the file. Its package offers no
// option against this. So the files are held open meanwhile, and written again if one was skipped.
import { type FileHandle, open, readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { nullIfAbsent } from '../../base/process/absent-files.ts'
import { outlastShortage } from '../../base/process/free-descriptors.ts'
import { syncDirectory } from '../../base/process/sync-directory.ts'
import { toPromise } from '../../base/process/to-promise.ts'
import { writeAheadName, writeAheadNumbers } from './write-ahead-files.ts'

/**
 * Returns the database that `openDatabase` creates and opens in `directory`.
 * @throws Error if a file was skipped. The database is then closed, and the next opening replays that file.
 */
export async function guardReplay<Database extends { close(): PromiseLike<void> }>(
  directory: string,
  openDatabase: () => Promise<Database>
): Promise<Database> {
  const files: FileHandle[] = []
  try {
    for (const number of await numbersIn(directory)) {
      // Another process may be using the database, which the opening then reports.
      const file = await nullIfAbsent(open(join(directory, writeAheadName(number))))
      if (file !== null) files.push(file)
    }
    const database = await openDatabase()
    const fault = files.length === 0 ? null : await replayFault(directory).catch((error: Error) => error)
    if (fault === null) return database
    await database.close()
    // All files are replayed again, because an older one alone would hide the writes of a newer one.
    for (const file of files) await addWriteAheadFile(directory, await file.readFile())
    throw fault
  } finally {
    await Promise.all(files.map(file => file.close()))
  }
}

/** Returns null if the text log shows that no file was skipped. */
async function replayFault(directory: string): Promise<Error | null> {
  const path = join(directory, 'LOG')
  const text = await nullIfAbsent(readFile(path, 'utf8'))
  // LevelDB has created other files in this directory since, so it can only have been short of descriptors.
  if (text === null) return new Error(`${path}: Too many open files`)
  const reason = /Ignoring error (IO error: .*)/.exec(text)?.[1]
  return reason === undefined ? null : new Error(reason)
}

/** LevelDB replays only files whose numbers are at least that of its own newest one. */
async function addWriteAheadFile(directory: string, bytes: Uint8Array): Promise<void> {
  const newest = (await outlastShortage(() => numbersIn(directory))).at(-1)!
  const path = join(directory, writeAheadName(newest + 1))
  await outlastShortage(() => writeFile(path, bytes, { mode: 0o600, flush: true }))
  await outlastShortage(() => toPromise(done => syncDirectory(directory, done)))
}

async function numbersIn(directory: string): Promise<number[]> {
  return writeAheadNumbers((await nullIfAbsent(readdir(directory))) ?? [])
}
