// Finds the addresses of the host names that this thread dials, also while name servers are slow or dead.
//
// A look-up of the system's resolver cannot be cancelled. It takes 5 s if the first name server is dead, and 20 s if
// both are. By default, a process runs only two at a time, including those of the application. Hence these rules:
//
// 1. A name has one look-up at a time. Its result is kept, even if the dial that caused it has given up.
// 2. Each dial asks for a look-up, so a changed address is noticed. If there is no prompt answer, the dial uses the
//    last known addresses. Only the answer that the name does not exist erases them.
// 3. A name whose look-up has failed or was slow backs off.
// 4. Slow names take turns, and begin only while no other look-up runs. That leaves room for healthy names and for the
//    application.
//
// Only dials begin look-ups, so nothing continues after the last client or node has closed.
import type { LookupAddress } from 'node:dns'
import type { Cancel, Done, Env } from '../../base/env.ts'
import { RunningLookups } from './running-lookups.ts'

/** A dial waits this long for a look-up before it uses the last known addresses. */
const promptMs = 100
const slowMs = 1000
const backOffMsMin = 50
const backOffDoublingsMax = 4
const backOffMsMax = 10_000
/** For this time, an answer is taken to be current although a later look-up has not confirmed it. */
const currentMs = 10_000
const hostsMax = 1024

/** Asks the system's resolver. */
export type LookUp = (name: string, done: Done<readonly LookupAddress[]>) => void

interface Host {
  readonly name: string
  /** The last known addresses. */
  addresses: readonly LookupAddress[]
  /** The error code of the last look-up; null if it has succeeded. */
  failure: string | null
  failures: number
  /** When the last look-up ended; null until the first one has. */
  endedAt: number | null
  dialledAt: number
  notBefore: number
  isSlow: boolean
  isRunning: boolean
  readonly listeners: Set<() => void>
}

/** The look-ups and the last known addresses of one thread. */
export class HostResolver {
  readonly running: RunningLookups
  readonly #env: Env
  readonly #lookUp: LookUp
  /** The name that was dialled last is the last one. */
  readonly #hosts = new Map<string, Host>()
  /** Slow names that wait for their turn. */
  readonly #queue = new Set<Host>()

  constructor(env: Env, lookUp: LookUp) {
    this.#env = env
    this.#lookUp = lookUp
    this.running = new RunningLookups(env)
  }

  /**
   * Calls `listener` with the addresses to dial, and again after each later look-up, until it is cancelled. If there
   * are none, `problemOf` has the reason. The call is never synchronous.
   */
  resolve(name: string, listener: (addresses: readonly LookupAddress[]) => void): Cancel {
    const host = this.#hostOf(name)
    const notify = (): void => listener(host.addresses)
    host.listeners.add(notify)
    host.dialledAt = this.#env.now()
    this.#request(host)
    const mustWait = host.isRunning && host.addresses.length === 0
    const cancelTimer = mustWait ? null : this.#env.after(host.isRunning ? promptMs : 0, notify)
    return () => {
      cancelTimer?.()
      host.listeners.delete(notify)
    }
  }

  /** Says why the addresses of `name` are unknown or may be outdated; null if they are current. */
  problemOf(name: string): string | null {
    const host = this.#hosts.get(name)
    if (host === undefined) return null
    const { failure, endedAt, addresses } = host
    const isCurrent = endedAt !== null && (endedAt >= host.dialledAt || this.#env.now() - endedAt < currentMs)
    if (failure === null && isCurrent) return null
    const outcome = failure === null ? 'has no answer yet' : `failed with ${failure}`
    const fallback = addresses.length === 0 ? '' : ', so its last known address was dialled'
    return `the DNS look-up of ${name} ${outcome}${fallback}`
  }

  #hostOf(name: string): Host {
    const host = this.#hosts.get(name) ?? createHost(name)
    this.#hosts.delete(name)
    this.#hosts.set(name, host)
    if (this.#hosts.size > hostsMax) this.#hosts.delete(this.#hosts.keys().next().value!)
    return host
  }

  /** Decides whether a dial begins a look-up, and of which name. */
  #request(host: Host): void {
    if (host.isRunning || this.#env.now() < host.notBefore) return
    if (host.isSlow) {
      this.#queue.add(host)
      if (this.running.isEmpty) this.#begin(this.#queue.values().next().value!)
    } else if (host.endedAt === null || !this.running.has(host.name)) {
      // The threads share no results, so the first look-up of a name cannot be left to the other one.
      this.#begin(host)
    }
  }

  #begin(host: Host): void {
    const begunAt = this.#env.now()
    this.#queue.delete(host)
    host.isRunning = true
    this.running.add(host.name)
    this.#lookUp(host.name, (error: NodeJS.ErrnoException | null, addresses) => {
      host.isRunning = false
      this.running.delete(host.name)
      host.failure = error === null ? null : (error.code ?? error.message)
      if (error === null) host.addresses = addresses
      else if (error.code === 'ENOTFOUND') host.addresses = []
      backOff(host, begunAt, this.#env.now())
      // A listener may dial again, and that dial must not get its addresses from this loop.
      for (const notify of new Set(host.listeners)) if (host.listeners.has(notify)) notify()
    })
  }
}

function createHost(name: string): Host {
  const schedule = { endedAt: null, dialledAt: 0, notBefore: 0, isSlow: false, isRunning: false }
  return { name, addresses: [], failure: null, failures: 0, ...schedule, listeners: new Set() }
}

/** The pause grows with the cost of the look-up. A prompt "no such name" is cheap, and a starting container ends it. */
function backOff(host: Host, begunAt: number, now: number): void {
  const tookMs = now - begunAt
  host.endedAt = now
  host.isSlow = tookMs >= slowMs
  host.failures = host.failure === null ? 0 : host.failures + 1
  if (host.failures === 0 && !host.isSlow) return
  const pauseMs = Math.max(backOffMsMin, tookMs) * 2 ** Math.min(backOffDoublingsMax, host.failures)
  host.notBefore = now + Math.min(backOffMsMax, pauseMs)
}
