// Keeps the timers of another package from delaying the end of a process of tests.

/**
 * Calls `run`, and lets the process end despite the timers that it sets before it returns. Socket.IO's cluster adapter
 * never clears the timeout of a broadcast with acknowledgements.
 */
export function withUnreferencedTimers<T>(run: () => T): T {
  const original = globalThis.setTimeout
  globalThis.setTimeout = ((...args: Parameters<typeof original>) => original(...args).unref()) as typeof original
  try {
    return run()
  } finally {
    globalThis.setTimeout = original
  }
}
