// The prefix that separates a benchmark from the data of a running cluster. Each run has a new one. Its workloads get
// only the namespace of that prefix, so they can neither read nor change another key or lock.
import { randomBytes } from 'node:crypto'
import { errorText } from '../../../lib/base/errors/usage-error.ts'
import { CommandError, exitCode } from '../../support/process/exit-code.ts'
import { connectTo } from './connect.ts'

/** For each page of keys. The cluster may still be busy with the effects of the load. */
const removalTimeout = '30s'

export function newRunPrefix(): string {
  return `bench/${randomBytes(8).toString('hex')}/`
}

/** Warns of what the run costs. @throws CommandError if it cannot write below the prefix */
export async function claimRunPrefix(endpoints: readonly string[], prefix: string): Promise<void> {
  const db = connectTo(endpoints)
  try {
    await db.ready()
    // The range is empty. A run must not begin unless it is allowed to remove its keys.
    await db.deleteRange({ prefix })
  } catch (error) {
    throw new CommandError(exitCode.failed, errorText(error))
  } finally {
    await db.close()
  }
  process.stderr.write(
    `The benchmark keeps its keys and locks under ${prefix} and removes them at its end.\n` +
      "Warning: its writes displace the history that 'stretto undo' needs, and slow other clients down.\n"
  )
}

/** Call it when the load has stopped. Returns false if keys may remain, after it has printed how to remove them. */
export async function removeRunKeys(endpoints: readonly string[], prefix: string): Promise<boolean> {
  const db = connectTo(endpoints)
  try {
    await db.deleteRange({ prefix }, { atomic: false, timeout: removalTimeout })
    return true
  } catch (error) {
    const advice = `run 'stretto del ${prefix} --prefix --paged'`
    process.stderr.write(`stretto bench: cannot remove its keys: ${errorText(error)}; ${advice}\n`)
    return false
  } finally {
    await db.close()
  }
}
