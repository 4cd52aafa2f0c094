// Stops the processes that a benchmark has started.
import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'

/** Kills the processes and waits until all have ended. */
export async function killAll(children: readonly ChildProcess[], signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
  const ended = children.map(async child => {
    if (hasEnded(child)) return
    const closed = once(child, 'close')
    child.kill(signal)
    await closed
  })
  await Promise.all(ended)
}

export function hasEnded(child: ChildProcess): boolean {
  return child.exitCode !== null || child.signalCode !== null
}
