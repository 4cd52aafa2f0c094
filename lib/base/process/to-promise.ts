// Converts calls with a callback to promises.
import type { EagerDone } from '../env.ts'

/** The result of a call that takes a `Done` or an `EagerDone`. */
export function toPromise<T = void>(call: (done: EagerDone<T>) => void): Promise<T> {
  return new Promise((resolve, reject) => {
    call((error, result) => (error === null ? resolve(result) : reject(error)))
  })
}
