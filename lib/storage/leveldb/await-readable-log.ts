// Waits until the disk can read the write-ahead files of a database. LevelDB mistakes a failed read for the end of such
// a file, and deletes the file once the database is open.
import { createReadStream } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as pass } from 'node:timers/promises'

const retryMs = 1_000
/** A sector that is lost for good must not keep a member from its cluster, which has the same entries. */
const attemptsMax = 10

/** @param read - Reads a file to its end. */
export async function awaitReadableLog(directory: string, read = readToEnd, pauseMs = retryMs): Promise<void> {
  for (let attempt = 1; !(await isReadable(directory, read)) && attempt < attemptsMax; attempt++) await pass(pauseMs)
}

async function isReadable(directory: string, read: typeof readToEnd): Promise<boolean> {
  // Opening the database reports every other error.
  const names = await readdir(directory).catch(() => [])
  try {
    for (const name of names) if (name.endsWith('.log')) await read(join(directory, name))
    return true
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== 'EIO'
  }
}

async function readToEnd(path: string): Promise<void> {
  for await (const _ of createReadStream(path, { highWaterMark: 1_048_576 }));
}
