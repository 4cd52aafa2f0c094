// Says on standard error what an embedded node waits for, from the call that starts it until it is ready.
//
// It does so with any options: an application without a log, or with one that hides information, would otherwise hang
// in silence.
import { Console } from 'node:console'
import type { NodeStatus, Readiness } from '../node/status.ts'

/** A normal start is over by then, and the first line still comes within five seconds. */
const quietMs = 4_000
/** An attempt that has not failed after this long has passed the obstacle of the one before. */
const attemptMs = 2_000
/** Reasons that only differ in their progress are the same. */
const progress = /\d+ of \d+/g

/** In one line: a warning of Node has a second one. A console ignores a closed pipe or a full disk. */
export function reportOnStderr(text: string): void {
  new Console(process.stderr).log('%s', text)
}

/** The readiness of a node for a person: without a leader, the reasons name the voters that it cannot reach. */
export function explainReadiness({ ready, reasons, leader, silentVoters }: NodeStatus): Readiness {
  if (ready || leader !== null || silentVoters.length === 0) return { ready, reasons }
  return { ready, reasons: [...reasons, `cannot reach ${silentVoters.map(({ id }) => id).join(', ')}`] }
}

/** Writes a line when a wait has become long, when its reasons change, and when it has ended. */
export class WaitReport {
  readonly #kind: string
  #readiness: () => Readiness | Promise<Readiness> = () => ({ ready: false, reasons: ['reading its options'] })
  /** Why the last attempt to start has failed. */
  #obstacle: { readonly reason: string; readonly at: number } | null = null
  /** The reasons of the last line; null before the first line of a wait. */
  #reported: string | null = null
  /** Null while nothing is awaited. */
  #timer: NodeJS.Timeout | null = null

  /** @param kind - The function that the application has called. */
  constructor(kind: string) {
    this.#kind = kind
  }

  /** The node does not exist yet, for this reason. */
  waitsFor(reason: string): void {
    this.follow(() => ({ ready: false, reasons: [reason] }))
  }

  /** An attempt to start has failed, and is repeated. The first steps of the next one are not what takes the time. */
  retries(reason: string): void {
    this.#obstacle = { reason, at: performance.now() }
  }

  follow(readiness: () => Readiness | Promise<Readiness>): void {
    this.#readiness = readiness
  }

  /** Begins a wait, unless one is in progress. It does not keep the process alive. */
  begin(): void {
    this.#timer ??= setTimeout(() => void this.#check(), quietMs).unref()
  }

  end(): void {
    clearTimeout(this.#timer ?? undefined)
    this.#timer = null
    this.#reported = null
  }

  /** Ends the wait, so that the last line about it does not say that the node is not ready. */
  ready(): void {
    if (this.#reported !== null) reportOnStderr(`${this.#kind}: the node is ready`)
    this.end()
  }

  async #check(): Promise<void> {
    const timer = this.#timer
    const { ready, reasons } = await this.#readiness()
    if (timer !== this.#timer) return
    if (ready) return this.ready()
    const obstacle = this.#obstacle
    const text = obstacle !== null && performance.now() - obstacle.at < attemptMs ? obstacle.reason : reasons.join('; ')
    const reported = text.replaceAll(progress, '')
    if (reported !== this.#reported) reportOnStderr(`${this.#kind}: the node is not ready yet: ${text}`)
    this.#reported = reported
    timer?.refresh()
  }
}
