// A pause as a promise, on the clock of an `Env`.
import type { Env } from '../env.ts'

/** Resolves after `ms`, or rejects with the reason of `signal` as soon as that aborts. */
export function sleep(env: Pick<Env, 'after'>, ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted()
    const abort = (): void => {
      cancel()
      reject(signal!.reason)
    }
    const cancel = env.after(ms, () => {
      signal?.removeEventListener('abort', abort)
      resolve()
    })
    signal?.addEventListener('abort', abort, { once: true })
  })
}
