// How a command ends without any effect.
import type { ErrorCode } from '../../../base/errors/errors.ts'
import { quote } from '../../../base/errors/message-text.ts'
import type { MsgpackValue } from '../../../protocol/msgpack.ts'

/** Ends a command without effect; the code is returned to the client. */
export class CommandRefused extends Error {
  readonly code: ErrorCode
  /** The answer for the client, such as the limit that was reached. */
  readonly answer: MsgpackValue
  /** In words, see `Outcome`. */
  readonly reason: string | undefined

  constructor(code: ErrorCode, answer: MsgpackValue = null, reason?: string) {
    super(code)
    this.code = code
    this.answer = answer
    this.reason = reason
  }
}

/** Formats a key for a message. */
export function formatStoredKey(key: string): string {
  return quote(Buffer.from(key, 'latin1').toString())
}

/** Refuses a write of a key that belongs to indexes. */
export function hiddenKeyRefusal(): CommandRefused {
  return new CommandRefused(
    'BAD_REQUEST',
    null,
    'not applied: keys that begin with the bytes FF FF FF FF belong to indexes'
  )
}
