// Keeps the call order for a call that reads first, and whose read decides whether it writes at all.
import type { StrettoError } from '../../base/errors/errors.ts'
import { LocalWait } from '../connection/local-wait.ts'
import { PendingCall } from '../core/call.ts'
import type { CallOptions } from '../options.ts'
import type { SessionClient } from '../session-client.ts'
import { storeCommand } from '../store-requests.ts'
import type { PendingWrite } from '../write/write-batch.ts'
import { sequenceOf } from './encode-txn.ts'

/**
 * Resolves when a read sees the client's earlier writes. If some are pending, an empty transaction follows them.
 * @param last - The last write that matters. Its execution ends the wait too, but its caller may give it up.
 */
export async function awaitPendingWrites(session: SessionClient, options: CallOptions, last?: PendingWrite) {
  if (!session.hasPendingWrites) return
  // The call itself has changed nothing yet, so it must not report the unknown fate of that transaction.
  const wait = new LocalWait(session.context, session.deadline(options))
  const ended = wait.begin(options.signal)
  if (last) void (last.executed ??= new PendingCall()).promise.then(() => wait.wake())
  const send = (): Promise<unknown> =>
    (session.lastBarrier = session.sendWrite(storeCommand(sequenceOf([])), { timeout: options.timeout }))
  // That transaction is a pending write too, so overlapping calls share it. They would otherwise send more for ever.
  const barrier = session.lastBarrier?.catch(() => wait.isPending && send()) ?? send()
  barrier.then(
    () => wait.wake(),
    (error: StrettoError) => error.fate === 'unknown' || !wait.isPending || wait.endWith(() => error)
  )
  await ended
}
