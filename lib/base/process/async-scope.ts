// Keeps the context that `AsyncLocalStorage` reads, for the application's code that stretto calls later.
//
// The rule: code that runs for a call sees the context of that call, and all other code sees that of the start. A
// socket, a timer or a turn serves many calls, so it would otherwise pass on the context of whichever came first.
import type * as hooks from 'node:async_hooks'

/** Runs a function in the context that it has kept. */
export type Scope = <T>(run: () => T) => T

// This module is also part of the bundle for web pages, which have no such context.
const { process } = globalThis as { process?: { getBuiltinModule?(name: string): typeof hooks | undefined } }
const AsyncResource = process?.getBuiltinModule?.('node:async_hooks')?.AsyncResource

export function currentScope(): Scope {
  const resource = AsyncResource && new AsyncResource('stretto')
  return run => (resource ? resource.runInAsyncScope(run) : run())
}

/** Calls `run` in a copy of the current context, so that its `enterWith` cannot affect the code that runs next. */
export function isolated<T>(run: () => T): T {
  return currentScope()(run)
}
