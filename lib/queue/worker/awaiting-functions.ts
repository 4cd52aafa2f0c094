// Finds out who awaits a call, so that `worker.stop` does not wait for a handler that is waiting for it.
//
// `AsyncLocalStorage` would identify the caller, but a handler may also begin a stop that other code awaits
// before it closes the client. That stop must wait for the handler. Before Node 24, it also slows down every promise.

/**
 * Returns the names of the async functions that await the caller, directly or through others, from V8's async stack
 * trace. The list ends at a promise with several listeners, and is empty in engines without such traces.
 */
export async function awaitingFunctions(): Promise<unknown[]> {
  // An async function that returns a promise begins to listen to it only a tick later.
  for (let tick = 0; tick < 3; tick++) await Promise.resolve()
  let names: unknown[] = []
  const settings = {
    stackTraceLimit: Infinity,
    prepareStackTrace: (_error: Error, sites: readonly { getFunctionName(): unknown }[]): void => {
      names = sites.map(site => site.getFunctionName())
    }
  }
  const earlier = Object.keys(settings).map(name => [name, Reflect.get(Error, name)] as const)
  // `Reflect` tolerates a frozen `Error`.
  for (const [name, value] of Object.entries(settings)) Reflect.set(Error, name, value)
  Reflect.get(new Error(), 'stack')
  for (const [name, value] of earlier) Reflect.set(Error, name, value)
  return names
}

/** Awaits `call` in a function that `awaitingFunctions` reports under this name. */
export function awaitAs(name: string, call: () => unknown): Promise<unknown> {
  return Object.defineProperty(async () => await call(), 'name', { value: name })()
}
