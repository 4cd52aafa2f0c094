// Callers that write continuously through one client, and checks that the store matches their results.
import { setTimeout as sleep } from 'node:timers/promises'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { type Client, op } from '../../../lib/client/client.ts'
import { awaited } from '../time/awaited.ts'

interface Audit {
  /** Acknowledged puts that are missing or have another value. */
  readonly lost: number
  /** Counters below what was acknowledged, or above that and all unknown outcomes. */
  readonly miscounted: string[]
}

const countersCount = 8

/** Timeout of a call, milliseconds. On a busy machine the restart of all nodes can take longer than the default. */
const timeout = 30_000

const filledAtOnce = 1_000

/** Pause between two calls of a caller while no test waits for `more`: it leaves the processor to restarting nodes. */
const restMs = 200

export class Load {
  /** The acknowledged puts. */
  readonly puts = new Map<string, string>()
  readonly added: number[] = Array.from({ length: countersCount }, () => 0)
  readonly addedPerhaps: number[] = Array.from({ length: countersCount }, () => 0)
  readonly errors: StrettoError[] = []
  acknowledged = 0
  /** The longest time without an acknowledgement since `watchGap`. */
  gapMs = 0
  readonly #db: Client
  readonly #name: string
  readonly #callers: Promise<void>[]
  #waiting: { readonly count: number; readonly resolve: () => void }[] = []
  #lastAt = performance.now()
  #stopped = false

  /** `name` begins its keys. */
  constructor(db: Client, callersCount = 64, name = 'load') {
    this.#db = db
    this.#name = name
    this.#callers = Array.from({ length: callersCount }, (_, caller) => this.#call(caller))
  }

  /** Resolves when `count` more writes have been acknowledged. */
  more(count: number): Promise<void> {
    const done = new Promise<void>(resolve => this.#waiting.push({ count: this.acknowledged + count, resolve }))
    return awaited(`${count} acknowledged writes`, done)
  }

  /** Puts keys until there are `keysCount`, many in one transaction, which costs a fraction of single calls. */
  async fill(keysCount: number): Promise<void> {
    for (let first = 0; this.puts.size < keysCount; first += filledAtOnce) {
      const numbers = Array.from({ length: filledAtOnce }, (_, at) => first + at)
      const filled = numbers.map(number => [`${this.#name}/filled/${number}`, `filled with ${number}`] as const)
      const puts = filled.map(([key, value]) => op.put(key, value))
      await this.#db
        .txn()
        .then(...puts)
        .commit({ timeout })
      for (const [key, value] of filled) this.puts.set(key, value)
    }
  }

  watchGap(): void {
    this.gapMs = 0
  }

  /** Resolves when all callers have ended. */
  async stop(): Promise<void> {
    this.#stopped = true
    await Promise.all(this.#callers)
  }

  /** Compares what the store holds with what was acknowledged. */
  async audit(db: Client): Promise<Audit> {
    let sound = 0
    for await (const entry of db.range({ prefix: `${this.#name}/` })) {
      if (this.puts.get(entry.key) === entry.value) sound++
    }
    const miscounted: string[] = []
    for (const [number, added] of this.added.entries()) {
      const value = Number((await db.get(`count-${this.#name}/${number}`))?.value ?? 0)
      const most = added + this.addedPerhaps[number]!
      if (value < added || value > most) miscounted.push(`counter ${number}: ${value}, not ${added} to ${most}`)
    }
    return { lost: this.puts.size - sound, miscounted }
  }

  async #call(caller: number): Promise<void> {
    for (let number = 0; !this.#stopped; number++) {
      const counter = number % countersCount
      try {
        if (number % 4 === 3) {
          await this.#db.increment(`count-${this.#name}/${counter}`, 1, { timeout })
          this.added[counter]!++
        } else {
          const key = `${this.#name}/${caller}/${number}`
          await this.#db.put(key, `${caller} wrote ${number}`, { timeout })
          this.puts.set(key, `${caller} wrote ${number}`)
        }
      } catch (error) {
        if (!(error instanceof StrettoError)) throw error
        // The test has failed and closed its client: further calls would fail at once, for ever.
        if (error.code === 'STOPPED') return
        this.errors.push(error)
        if (number % 4 === 3 && error.fate === 'unknown') this.addedPerhaps[counter]!++
        continue
      }
      this.#acknowledge()
      if (this.#waiting.length === 0) await sleep(restMs)
    }
  }

  #acknowledge(): void {
    this.acknowledged++
    const now = performance.now()
    this.gapMs = Math.max(this.gapMs, now - this.#lastAt)
    this.#lastAt = now
    if (this.#waiting.length === 0) return
    const due = this.#waiting.filter(({ count }) => count <= this.acknowledged)
    if (due.length === 0) return
    this.#waiting = this.#waiting.filter(({ count }) => count > this.acknowledged)
    for (const { resolve } of due) resolve()
  }
}
