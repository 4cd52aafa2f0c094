// Halts the thread of a node between two callbacks when the process exits without `stop`.
//
// Node.js terminates a worker thread wherever it is. If that is inside a call to LevelDB's native module, the call ends
// half done, and the process dies of SIGABRT or SIGSEGV instead of exiting with the code of the application.

// `process` is imported, because a test runner may replace the global one by a copy that emits no events.
import process from 'node:process'
import type { SharedCounter } from './messages.ts'

/** How long the exit waits for a thread that does not answer. */
const haltMsMax = 1_000

/** The function that halts each thread. They share one `exit` listener, because Node.js warns of more than ten. */
const halts = new Set<() => void>()

function haltAll(): void {
  for (const halt of halts) halt()
}

/**
 * Runs in the thread of the application. At the exit of the process, calls `ask` and waits until the thread has called
 * `haltThisThread`.
 * @returns a function that cancels this
 */
export function haltAtExit(halted: SharedCounter, ask: () => void): () => void {
  const halt = (): void => {
    ask()
    Atomics.wait(halted, 0, 0, haltMsMax)
  }
  if (halts.size === 0) process.on('exit', haltAll)
  halts.add(halt)
  return () => {
    if (halts.delete(halt) && halts.size === 0) process.off('exit', haltAll)
  }
}

/** Runs in the thread of the node, and blocks it until it is terminated. */
export function haltThisThread(halted: SharedCounter): void {
  Atomics.store(halted, 0, 1)
  Atomics.notify(halted, 0)
  Atomics.wait(halted, 0, 1)
}
