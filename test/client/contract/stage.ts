// A simulated cluster on which the calls of the table are tried, each time with fresh data.
import type { Env } from '../../../lib/base/env.ts'
import type { StrettoError } from '../../../lib/base/errors/errors.ts'
import { MachineRelease } from '../../../lib/machine/run/release.ts'
import type { Testbed } from '../../tools/scoreboard/testbed/testbed.ts'
import type { Connection, Service } from './families.ts'
import type { Limits, Row } from './row.ts'

/** No call comes near this timeout, so only the limit that a circumstance sets can end it. */
export const patientMs = 60_000

/** How a call has ended. Its error is the reason of its signal if that has ended it, and then has no code. */
export interface Outcome {
  readonly ms: number
  /** The result, the code and fate of the error, or `hangs`. Equal outcomes have equal texts. */
  readonly text: string
  readonly error?: StrettoError
  readonly hangs?: true
}

/** One call that is ready to be made, with its data. */
export interface Trial {
  readonly db: Connection
  readonly earlierWrites: Readonly<Record<string, () => Promise<unknown>>>
  call(limits?: Limits, hangsAfterMs?: number): Promise<Outcome>
  /** Reads the data through another client. */
  state(): Promise<string>
}

interface ClientSettings {
  readonly timeout?: number
  /** The client reads the replica of a follower, as that of an embedded node does. */
  readonly isEmbedded?: boolean
}

export interface TrialOptions extends ClientSettings {
  /** Replaces the new client that the trial would get. */
  readonly db?: Connection
  /** The call is the first one of its client. */
  readonly isFirstCall?: boolean
}

/** Two right runs differ in these fields. */
const varyingFields = /[rR]evision|^lease|Ms$|^(age|cursor|id|index|previous|remaining|servedBy|stack|term|time)$/

function textOf(value: unknown): string {
  return JSON.stringify(value, (name, field: unknown) => (varyingFields.test(name) ? undefined : field)) ?? 'nothing'
}

/** Three nodes, for which a round trip and a sync take 1 ms. */
export class Stage {
  readonly testbed: Testbed
  readonly service: Service
  /** Fills and reads the data, and is never disturbed. */
  readonly observer: Connection
  readonly #timers = new Map<Connection, ReadonlySet<unknown>>()
  #trials = 0

  static async start(testbed: Testbed, service: Service): Promise<Stage> {
    await testbed.start(service.machine && new MachineRelease(service.machine))
    return new Stage(testbed, service)
  }

  private constructor(testbed: Testbed, service: Service) {
    this.testbed = testbed
    this.service = service
    this.observer = this.newClient()
  }

  /** Returns a client that has not connected yet. */
  newClient({ timeout = patientMs, isEmbedded = false }: ClientSettings = {}): Connection {
    const { testbed } = this
    return testbed.createClient(isEmbedded ? 'b' : 'A', (caller, ownNode) => {
      const endpoints = isEmbedded ? ownNode : testbed.cluster.endpoints
      const timers = trackTimers(caller.env)
      const db = this.service.connect(caller.parts, endpoints, { timeout })
      this.#timers.set(db, timers)
      return db
    })
  }

  hasTimers(db: Connection): boolean {
    return this.#timers.get(db)!.size > 0
  }

  async begin(row: Row, options: TrialOptions = {}): Promise<Trial> {
    const { db = this.newClient(options), isFirstCall = false } = options
    const { family } = row
    const prefix = `trials/${this.#trials++}/`
    const [observed, own] = [family.open(this.observer, prefix), family.open(db, prefix)]
    await family.warmUp?.(observed)
    const filled = await family.fill(observed, this.testbed)
    if (!isFirstCall) {
      await db.ready()
      await family.warmUp?.(own)
      await this.testbed.sleep(20)
    }
    const prepared = await row.prepare?.(own, filled, { handles: observed, testbed: this.testbed })
    return {
      db,
      earlierWrites: family.earlierWrites(own, filled),
      call: (limits = {}, hangsAfterMs) => this.outcomeOf(() => row.call(own, limits, prepared), hangsAfterMs),
      state: async () => textOf(await family.state(observed))
    }
  }

  /** Makes the call in this tick, and never rejects. */
  outcomeOf(call: () => Promise<unknown>, hangsAfterMs = patientMs): Promise<Outcome> {
    const { world } = this.testbed.cluster
    const calledAt = world.now
    return new Promise(resolve => {
      const end = (outcome: Omit<Outcome, 'ms'>): void => {
        cancel()
        resolve({ ms: world.now - calledAt, ...outcome })
      }
      const cancel = world.after(hangsAfterMs, null, () => end({ text: 'hangs', hangs: true }))
      new Promise(settle => settle(call())).then(
        result => end({ text: textOf(result) }),
        (error: StrettoError) => end({ text: `${error.code ?? error.message} (${error.fate})`, error })
      )
    })
  }

  /** Gives the client a pending write that has nothing to do with the call. */
  writeOther(db: Connection): Promise<Outcome> {
    return this.outcomeOf(() => this.service.writeOther(db, 'key', ''))
  }

  /** Cuts the links between the nodes, but not those of the clients. */
  loseQuorum(): { readonly recover: () => Promise<void> } {
    const { nodes, links } = this.testbed.cluster
    const hosts = nodes.map(({ host }) => host)
    const lifts = hosts.map(host => links.cut([host], hosts.toSpliced(hosts.indexOf(host), 1)))
    const recover = async (): Promise<void> => {
      for (const lift of lifts) lift()
      await this.service.writeOther(this.observer, 'key', '')
      // A write that is still on its way gets the time to be applied.
      await this.testbed.sleep(1_500)
    }
    return { recover }
  }
}

/** Returns the timers that are set from now on, for as long as they are pending. */
function trackTimers(env: Env): ReadonlySet<unknown> {
  const pending = new Set<unknown>()
  const after = env.after.bind(env)
  env.after = (ms, wake) => {
    const cancel = after(ms, () => {
      pending.delete(cancel)
      wake()
    })
    pending.add(cancel)
    return () => {
      pending.delete(cancel)
      cancel()
    }
  }
  return pending
}
