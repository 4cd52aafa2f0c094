// Says on standard error what an embedded node waits for, from the call that starts it until it is ready.
//
// It does not use the option `log`: an application without a log, or with one that hides the level `info`, would
// otherwise hang without any explanation.
import { Console } from 'node:console'
import type { NodeStatus, Readiness } from '../node/status.ts'

/** The time before the first line, and between later checks. A normal start is quicker, and so prints nothing. */
const quietMs = 4_000
/** How long the error of a failed start stays the reported reason. If it does not recur by then, it is resolved. */
const attemptMs = 2_000
/** Matches a count such as "5 of 90". A change of that count alone causes no new line. */
const progress = /\d+ of \d+/g

/**
 * Writes one line to standard error. `process.emitWarning` would add a second line, and a direct write could fail on a
 * closed pipe or a full disk, which a `Console` ignores.
 */
export function reportOnStderr(text: string): void {
  new Console(process.stderr).log('%s', text)
}

/** Returns the readiness of a node. If it has no leader, the reasons also name the voters that it cannot reach. */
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

  /** Sets the reason to report while there is no node yet that could be asked. */
  waitsFor(reason: string): void {
    this.follow(() => ({ ready: false, reasons: [reason] }))
  }

  /**
   * Notes why an attempt to start has failed. This reason is reported instead of the early steps of the next attempt,
   * because it is the real cause of the delay.
   */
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

  /** Ends the wait. If a line has said that the node is not ready, a last line says that it is ready now. */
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
