// tap follows each promise to find the test that an uncaught error belongs to, which makes some
// tests seven times slower.
import hooks from 'node:async_hooks'
import { syncBuiltinESMExports } from 'node:module'

/** To be called before tap is loaded. Errors then belong to the file that runs. */
export function leavePromisesAlone(): void {
  const { createHook } = hooks
  hooks.createHook = callbacks => {
    const hook = createHook(callbacks)
    const isOfTap = new Error().stack!.includes('async-hook-domain')
    return isOfTap ? { enable: () => hook, disable: () => hook } : hook
  }
  syncBuiltinESMExports()
}
