// The workloads `lock` and `free-lock`. Both check that fencing tokens grow.
import { WrongAnswer } from '../../runner/callers.ts'
import { rateMetric, timeMetric } from '../../runner/metric.ts'
import type { LoadWorkload } from '../../systems/loads/load.ts'
import { numberedEntry } from './calls.ts'
import { keyValueOptions, loadCase, loadWorkload, shapesOf } from './cases.ts'

function checkToken(token: number, before: number): void {
  if (!(token > before)) throw new WrongAnswer(`a lock has got the fencing token ${token} after ${before}`)
}

export const freeLockWorkload = loadWorkload({
  summary: 'Acquires a lock that nobody holds, and releases it.',
  peers: ['redis'],
  operation: {
    entryOf: numberedEntry,
    createCall(_, random) {
      let answered = 0
      return async db => {
        const before = answered
        const lock = await db.lock(`bench/${random.next()}`, { ttl: '30s' })
        answered = Math.max(answered, lock.fencingToken)
        await lock.release()
        checkToken(lock.fencingToken, before)
      }
    }
  }
})

export const lockWorkload: LoadWorkload = {
  summary: 'Passes one lock from caller to caller.',
  options: [...keyValueOptions, 'endpoints'],
  peers: [],
  operation: {
    entryOf: numberedEntry,
    createCall() {
      let last = { token: 0, releasedAt: performance.now() }
      return async db => {
        const lock = await db.lock('bench', { ttl: '30s' })
        const [previous, now] = [last, performance.now()]
        last = { token: lock.fencingToken, releasedAt: now }
        await lock.release()
        checkToken(lock.fencingToken, previous.token)
        return now - previous.releasedAt
      }
    }
  },
  plan: settings =>
    shapesOf(settings, [16], [16]).map((shape, at) => ({
      ...loadCase(settings, shape, at === 0),
      metrics: [
        rateMetric('opsPerSecond', 'holders/s'),
        timeMetric('p50Ms', 'median from a release to the next holder')
      ]
    }))
}
