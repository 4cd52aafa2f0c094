// Follows the build of a unique index for all writes of one client that wait for it.
import { StrettoError } from '../../base/errors/errors.ts'
import { quote } from '../../base/errors/message-text.ts'
import { PendingRead } from '../../client/read/read-queue.ts'
import { requirementsOf } from '../../client/request-options.ts'
import type { SessionClient } from '../../client/session-client.ts'
import { rawNamespace } from '../../client/store-requests.ts'
import { endOfPrefix, type HookedWrite, type WriteObstacle } from '../../client/values/encoding.ts'
import { readDefinition } from '../../protocol/kv/indexes/definition.ts'
import { packCount } from '../../protocol/kv/queries.ts'
import { type Confirmation, declarationOf, type IndexDeclaration } from '../definition/declaration.ts'
import type { ParsedIndex } from '../definition/parse-indexes.ts'
import { recordPatternOf } from '../definition/pattern.ts'
import { BuildForecast } from './build-forecast.ts'

const pollMs = 25
/** Writes wait for the count, because it is much faster than a build. */
const countTimeoutMs = 5_000

const builds = new WeakMap<Confirmation, AwaitedBuild>()

/** Unlike the pause of a query, this one continues while the client closes, which waits for its writes. */
export function pauseBetweenPolls({ context }: SessionClient): Promise<void> {
  return new Promise(resolve => context.env.after(pollMs, resolve))
}

/** Polls the state of the index for as long as a write waits. */
export class AwaitedBuild implements WriteObstacle {
  endsAt = -Infinity
  readonly #session: SessionClient
  readonly #name: string
  readonly #namespace: Uint8Array
  readonly #declaration: IndexDeclaration
  readonly #forecast: BuildForecast
  /** How many keys the build visits in all: 0 until they are counted, and Infinity if they cannot be. */
  #totalKeys = 0
  readonly #waiters = new Set<{ readonly write: HookedWrite; readonly wake: () => void }>()

  private constructor(session: SessionClient, index: ParsedIndex, namespace: Uint8Array) {
    this.#session = session
    this.#name = index.name
    this.#namespace = namespace
    this.#declaration = declarationOf(session, index)
    this.#forecast = new BuildForecast(session.context.env.now())
    countKeysOfBuild(session, index).then(
      count => (this.#totalKeys = count),
      () => (this.#totalKeys = Infinity)
    )
  }

  /** Call it when an inspection has found the confirmed index in its build. */
  static of(
    session: SessionClient,
    index: ParsedIndex,
    namespace: Uint8Array,
    confirmation: Confirmation
  ): AwaitedBuild {
    const build = builds.get(confirmation) ?? new AwaitedBuild(session, index, namespace)
    builds.set(confirmation, build)
    build.#predictEnd()
    return build
  }

  ended(write: HookedWrite): Promise<void> {
    if (this.#waiters.size === 0) void this.#poll()
    return new Promise(wake => this.#waiters.add({ write, wake }))
  }

  createError(): StrettoError {
    const text = `the unique index ${quote(this.#name)} is still being built, so it cannot rule out a duplicate`
    const advice = 'try again later, or await `ready()` of the collection first'
    return new StrettoError('UNAVAILABLE', `not applied: ${text}; ${advice}`, {
      fate: 'not-applied',
      reason: 'index-building',
      retryAfterMs: 1_000
    })
  }

  async #poll(): Promise<void> {
    do {
      await pauseBetweenPolls(this.#session)
      // A write that is woken inspects the index itself, and handles the error.
      const status = await this.#declaration.inspect(this.#namespace).catch(() => null)
      const isBuilding = status?.state === 'building'
      if (isBuilding) this.#predictEnd()
      for (const waiter of this.#waiters) {
        if (isBuilding && !waiter.write.settled) continue
        this.#waiters.delete(waiter)
        waiter.wake()
      }
    } while (this.#waiters.size > 0)
  }

  #predictEnd(): void {
    const now = this.#session.context.env.now()
    this.endsAt = this.#forecast.update(this.#declaration.runningBuilds, this.#totalKeys, now)
  }
}

async function countKeysOfBuild(session: SessionClient, { definition }: ParsedIndex): Promise<number> {
  const from = recordPatternOf(readDefinition(definition))[0]!
  const read = new PendingRead('count', rawNamespace, [packCount({ from, to: endOfPrefix(from) })], [], from.length)
  const deadline = session.deadline({ timeout: countTimeoutMs })
  return await session.sendRead(read, { ...requirementsOf({}, deadline), isLong: true })
}
