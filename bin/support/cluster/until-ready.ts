// For commands that run for long: they may be started before the cluster, and may lose their connection to it.
import { type Client, StrettoError } from '../../../lib/client/client.ts'
import { formatText } from '../output/print.ts'
import { errorLine } from '../process/exit-code.ts'

/** Resolves when a node answers, without a time limit. Reports on standard error what the command waits for. */
export async function untilReady(
  db: Client<Uint8Array>,
  options: { readonly signal?: AbortSignal } = {}
): Promise<void> {
  for (let reported = ''; ; ) {
    try {
      return await db.ready(options)
    } catch (error) {
      if (!(error instanceof StrettoError) || (error.code !== 'TIMED_OUT' && error.code !== 'OVERLOADED')) throw error
      const line = errorLine(error)
      if (line !== reported) process.stderr.write(`still waiting for the cluster: ${line}\n`)
      reported = line
    }
  }
}

const checkMs = 1_000
/** A failover or the restart of a node takes less than this many checks, and is not worth a message. */
const quietChecks = 3

/**
 * Says on standard error why the client has no working connection, and when it has one again. A watch or a wait for a
 * lock has no deadline, so nothing else would show it. A refusal that is final ends these calls with an error.
 */
export function reportOutages(db: Client<Uint8Array>): void {
  const session = db['sessionClient']
  const { connections } = session.context
  const reported = new Set<string>()
  let failedChecks = 0
  const timer = setInterval(() => {
    if (session.isClosing) return clearInterval(timer)
    // Before the first connection, `untilReady` or the timeout of a call gives the reason.
    if (connections.clusterId === null) return
    const reason = connections.active === null ? connections.lastFailure : connections.whyLeaderless
    failedChecks = reason === null ? 0 : failedChecks + 1
    if (reason === null) {
      if (reported.size > 0) process.stderr.write('the cluster answers again\n')
      reported.clear()
    } else if (failedChecks > quietChecks && !reported.has(reason)) {
      reported.add(reason)
      process.stderr.write(`still waiting for the cluster: ${formatText(reason)}\n`)
    }
  }, checkMs).unref()
}
