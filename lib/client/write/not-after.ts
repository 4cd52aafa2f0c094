// The option `notAfter` of a call that writes only after reads, waits or other attempts.
import { parseMs } from '../../base/arguments.ts'
import type { Env } from '../../base/env.ts'
import { timeoutError } from '../connection/retry-policy.ts'
import type { WriteOptions } from '../options.ts'

/** Counts from the call, because each write of the call would otherwise begin the whole time again. */
export class NotAfter {
  readonly #env: Env
  /** In milliseconds of the Env's clock; null if the call has no such limit. */
  readonly #lateAt: number | null

  /** @throws StrettoError BAD_REQUEST */
  constructor(env: Env, { notAfter }: WriteOptions) {
    this.#env = env
    this.#lateAt = notAfter === undefined ? null : env.now() + parseMs(notAfter, 'notAfter')
  }

  /** Returns the options with the time that is left. @throws StrettoError TIMED_OUT if none is */
  shorten<Options extends WriteOptions>(options: Options): Options {
    if (this.#lateAt === null) return options
    const notAfter = this.#lateAt - this.#env.now()
    if (notAfter <= 0) throw timeoutError('not-applied', 'its `notAfter` had passed')
    return { ...options, notAfter }
  }
}
