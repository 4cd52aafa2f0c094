// The process that calls Redis through ioredis, with the operations that applications use in place of stretto's.
import { randomUUID } from 'node:crypto'
import type * as Ioredis from 'ioredis'
import { Random } from '../../../lib/base/random.ts'
import { type MeasuredCall, measureCallers, WrongAnswer } from '../../runner/callers.ts'
import type { StoreSize } from '../../runner/settings.ts'
import type { Testbed } from '../../runner/testbed.ts'
import type { Sample } from '../../runner/workload.ts'
import { findClient, loadPackage } from '../packages.ts'
import { type Load, type LoadJob, numberedKey, randomValue } from './load.ts'
import { fasterRoute } from './routes.ts'

type RedisClient = Ioredis.Redis & { release(name: string, holder: string): Promise<number> }

/** Deletes the lock only if its holder still has it, as libraries for locks do. */
const releaseScript = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0"
const fillBatch = 100

export function startRedisLoad(testbed: Testbed, endpoint: string): Load {
  const generator = testbed.serve<RedisGenerator>('redis-load')
  const run = (job: LoadJob, pipelines: boolean): Promise<Sample> => generator.call('run', endpoint, job, pipelines)
  let isPipeliningFaster = false
  return {
    fill: (_, size) => generator.call('fill', endpoint, size),
    // stretto's client batches concurrent calls. ioredis does so only with an option, which can slow down few callers.
    async chooseRoute(job) {
      // The warm-up has not reached the code of pipelines.
      await run(job, true)
      isPipeliningFaster = await fasterRoute(job, [false, true], run)
    },
    run: job => run(job, isPipeliningFaster)
  }
}

/** The benchmark calls these methods through a `RemoteObject`. */
export class RedisGenerator {
  readonly #clients: Record<'plain' | 'pipelining', RedisClient[]> = { plain: [], pipelining: [] }
  #filled = 0

  async fill(endpoint: string, { keys, valueBytes }: StoreSize): Promise<void> {
    const [db] = this.#connect(endpoint, 1, false)
    const value = Buffer.alloc(valueBytes, 'x')
    while (this.#filled < keys)
      await Promise.all(Array.from({ length: fillBatch }, () => db!.set(numberedKey(this.#filled++), value)))
  }

  async run(endpoint: string, job: LoadJob, pipelines: boolean): Promise<Sample> {
    const clients = this.#connect(endpoint, job.connections, pipelines)
    const sample = await measureCallers(clients, callsOf(job)[job.operation]!, job)
    return { ...sample, figures: { ...sample.figures, autoPipelining: Number(pipelines) } }
  }

  #connect(endpoint: string, count: number, enableAutoPipelining: boolean): RedisClient[] {
    const { Redis } = loadPackage(findClient('ioredis')) as typeof Ioredis
    const scripts = { release: { numberOfKeys: 1, lua: releaseScript } }
    const clients = this.#clients[enableAutoPipelining ? 'pipelining' : 'plain']
    // Each call reports its own error.
    while (clients.length < count)
      clients.push(new Redis(endpoint, { scripts, enableAutoPipelining }).on('error', () => {}) as RedisClient)
    return clients.slice(0, count)
  }
}

function callsOf({ keys, valueBytes, seed }: LoadJob): Record<string, MeasuredCall<RedisClient>> {
  const random = new Random(seed, 'redis')
  const value = Buffer.from(randomValue(valueBytes, random))
  const allKeys = Array.from({ length: keys }, (_, number) => numberedKey(number))
  const anyKey = (): string => allKeys[random.below(keys)]!
  const put: MeasuredCall<RedisClient> = db => db.set(anyKey(), value)
  const get: MeasuredCall<RedisClient> = async db => {
    if ((await db.getBuffer(anyKey()))?.length !== valueBytes) throw new WrongAnswer('a get has not returned its value')
  }
  return {
    put,
    get,
    mixed: db => (random.below(10) === 0 ? put(db) : get(db)),
    session: db => db.set(anyKey(), value, 'EX', 1_800),
    async count(db) {
      await db.incr(`count/${random.below(keys)}`)
    },
    async 'free-lock'(db) {
      const [name, holder] = [`lock/${random.next()}`, randomUUID()]
      if ((await db.set(name, holder, 'EX', 30, 'NX')) !== 'OK') return
      if ((await db.release(name, holder)) !== 1) throw new WrongAnswer('a lock was lost')
    }
  }
}
