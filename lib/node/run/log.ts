// What a node logs to, and how much.
import type { Env } from '../../base/env.ts'
import { callGuarded, printFailureOf } from '../../base/process/guard.ts'
import { formatLogText } from '../../base/text/log-text.ts'
import type { Warn } from '../warning.ts'

/** Receives the log of a node: a pino logger, `console`, or any other object with these methods. */
export interface NodeLog {
  /** Details for the search for a fault. */
  debug?(facts: object, text: string): void
  /** An event, such as a new leader. `facts` names it, and `text` is for people. */
  info(facts: object, text: string): void
  /** Something that an operator should look at. */
  warn(facts: object, text: string): void
  /** A fault, after which the node restarts or ends. */
  error(facts: object, text: string): void
}

export const silentLog: NodeLog = { info: () => {}, warn: () => {}, error: () => {} }

export const logMethods = ['debug', 'info', 'warn', 'error'] as const

const consoleLog: NodeLog = {
  info: (_, text) => console.info(formatLogText(text)),
  warn: (_, text) => console.warn(formatLogText(text)),
  error: (_, text) => console.error(formatLogText(text))
}

/**
 * Adapts the log of an application. `console` prints only the messages, because the fields are meant for machines. A
 * log that fails does not disturb the node. Only its first failure is printed, since it probably fails at each line.
 */
export function embeddedLog(given: NodeLog | undefined): NodeLog {
  const log = given === console ? consoleLog : given
  let hasFailed = false
  const report = (error: unknown): void => {
    if (!hasFailed) printFailureOf('the log')(error)
    hasFailed = true
  }
  const guarded = { ...silentLog }
  for (const level of logMethods.filter(each => typeof log?.[each] === 'function')) {
    guarded[level] = (facts, text) => callGuarded(() => log![level]!(facts, text), report)
  }
  return guarded
}

/** Limits the lines of one kind within a time: one cause, or one client, can be the reason for many. */
export class LineLimit {
  readonly #linesMax: number
  readonly #windowMs: number
  #windowFrom = Number.NEGATIVE_INFINITY
  #lines = 0
  #suppressed = 0

  constructor(linesMax: number, windowMs: number) {
    this.#linesMax = linesMax
    this.#windowMs = windowMs
  }

  /** Whether a line may be logged at this time. If not, it is counted. */
  admits(now: number): boolean {
    if (now - this.#windowFrom >= this.#windowMs) {
      this.#windowFrom = now
      this.#lines = 0
    }
    if (this.#lines++ < this.#linesMax) return true
    this.#suppressed++
    return false
  }

  /** Number of lines that were left out since the last call. The next line contains it. */
  takeSuppressed(): number {
    const suppressed = this.#suppressed
    this.#suppressed = 0
    return suppressed
  }
}

const repeatIntervalMs = 60_000
const linesMax = 64

/** Logs warnings for the operator, each at most once a minute. */
export class OperatorWarnings {
  readonly #env: Pick<Env, 'now'>
  readonly #log: NodeLog
  readonly #loggedAt = new Map<string, number>()

  constructor(env: Pick<Env, 'now'>, log: NodeLog) {
    this.#env = env
    this.#log = log
  }

  readonly warn: Warn = (line, facts = { event: 'finding', needsAction: true }) => {
    const now = this.#env.now()
    const key = `${facts.needsAction} ${line}`
    if (now - (this.#loggedAt.get(key) ?? Number.NEGATIVE_INFINITY) < repeatIntervalMs) return
    if (this.#loggedAt.size >= linesMax) this.#loggedAt.clear()
    this.#loggedAt.set(key, now)
    this.#log.warn(facts, line)
  }
}
