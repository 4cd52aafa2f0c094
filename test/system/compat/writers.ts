// Callers that write through the client of any release, and what the store lacks of their acknowledged writes.
import { setTimeout as sleep } from 'node:timers/promises'
import type { Client } from 'stretto'
import { awaited } from '../../helpers/time/awaited.ts'

/** A cluster may have no leader for seconds while other processes hold up its nodes. */
const timeout = '60s'

/** Pause between two calls of a caller while no test waits for `more`: it leaves the processor to restarting nodes. */
const restMs = 200

export class Writers {
  /** Of calls that the client gave up. */
  readonly errors: unknown[] = []
  /** The revision of each acknowledged put. */
  readonly puts = new Map<string, number>()
  readonly #db: Client
  readonly #name: string
  readonly #callers: Promise<void>[]
  #increments = 0
  #waiting: { readonly puts: number; readonly resolve: () => void }[] = []
  #isStopped = false

  /** `name` is the prefix of the keys. */
  constructor(db: Client, name: string, callersCount = 4) {
    this.#db = db
    this.#name = name
    this.#callers = Array.from({ length: callersCount }, (_, caller) => this.#write(caller))
  }

  /** Resolves when the cluster has acknowledged so many further puts, or a call has failed. */
  more(count: number): Promise<void> {
    const done = new Promise<void>(resolve => {
      if (this.errors.length > 0) resolve()
      else this.#waiting.push({ puts: this.puts.size + count, resolve })
    })
    return awaited(`${count} acknowledged puts`, done)
  }

  /** Resolves when each caller has its last answer. */
  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all(this.#callers)
  }

  /** What the store lacks of all that was acknowledged, and increments that it applied twice. */
  async differences(db: Client): Promise<string[]> {
    const count = Number((await db.get(`${this.#name} count`))?.value ?? 0)
    const miscounted = count === this.#increments ? [] : [`${count} increments, ${this.#increments} acknowledged`]
    return [...(await lostPuts(db, this.puts)), ...miscounted]
  }

  async #write(caller: number): Promise<void> {
    for (let number = 0; !this.#isStopped && this.errors.length === 0; number++) {
      const key = `${this.#name}/${caller}/${number}`
      try {
        await this.#db.increment(`${this.#name} count`, 1, { timeout })
        this.#increments++
        const { revision } = await this.#db.put(key, key, { timeout })
        this.puts.set(key, revision)
      } catch (error) {
        this.errors.push(error)
      }
      const isDue = ({ puts }: { readonly puts: number }): boolean => this.errors.length > 0 || puts <= this.puts.size
      for (const { resolve } of this.#waiting.filter(isDue)) resolve()
      this.#waiting = this.#waiting.filter(waiting => !isDue(waiting))
      if (this.#waiting.length === 0) await sleep(restMs)
    }
  }
}

/** Acknowledged puts that the store lacks, or holds at another revision. */
export async function lostPuts(db: Client, puts: ReadonlyMap<string, number>): Promise<string[]> {
  const keys = [...puts.keys()]
  const lost: string[] = []
  for (let first = 0; first < keys.length; first += keysAtOnce) {
    for (const [at, entry] of (await db.getMany(keys.slice(first, first + keysAtOnce))).entries()) {
      const key = keys[first + at]!
      if (entry?.value === key && entry.modRevision === puts.get(key)) continue
      lost.push(`${key}, acknowledged at revision ${puts.get(key)}: ${JSON.stringify(entry)}`)
    }
  }
  return lost
}

const keysAtOnce = 500
