// Passes the log of a node from its thread to the logger of the application.
import { logMethods, type NodeLog, silentLog } from '../../node/run/log.ts'
import type { LogLine, SharedCounter } from './messages.ts'
import { fromSentError, toSentError } from './sent-error.ts'

/** How many lines may wait for a blocked application: a few megabytes. Further ones are dropped, and counted. */
export const unreadLinesMax = 10_000

/** Returns the levels that this log does not discard. Only their lines are sent between the threads. */
export function logLevelsOf(log: NodeLog): (keyof NodeLog)[] {
  return logMethods.filter(level => log[level] !== silentLog[level])
}

/** The log for the thread of the node. */
export function createPortLog(
  levels: readonly (keyof NodeLog)[],
  unreadLines: SharedCounter,
  post: (line: LogLine) => void
): NodeLog {
  let dropped = 0
  const send = (level: keyof NodeLog, { err, ...facts }: { readonly err?: unknown }, text: string): void => {
    Atomics.add(unreadLines, 0, 1)
    post({ kind: 'log', level, facts, error: err === undefined ? null : toSentError(err), text })
  }
  const log = { ...silentLog }
  for (const level of levels) {
    log[level] = (facts, text) => {
      if (Atomics.load(unreadLines, 0) >= unreadLinesMax) return void dropped++
      if (dropped > 0) {
        const finding: object = { event: 'finding', dropped }
        send('warn', finding, `${dropped} lines of this log were dropped while the application was blocked`)
        dropped = 0
      }
      send(level, facts, text)
    }
  }
  return log
}

/** Writes a line to the log of the application. */
export function receiveLogLine(log: NodeLog, unreadLines: SharedCounter, { level, facts, error, text }: LogLine): void {
  Atomics.sub(unreadLines, 0, 1)
  log[level]?.(error === null ? facts : { ...facts, err: fromSentError(error) }, text)
}
