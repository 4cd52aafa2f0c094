// Client frames with key-value commands and queries.

import { type QueryFrame, writeQueryFrame } from '../../../lib/protocol/client.ts'
import { type MsgpackValue, pack } from '../../../lib/protocol/msgpack.ts'
import { commandHeaderBytes, recordKind, sessionIdBytes, writeCommandHeader } from '../../../lib/protocol/record.ts'
import { packReadRequest } from './pack-read-request.ts'

const encoder = new TextEncoder()

/** A proposal of these commands, as `packCommand` gives them. */
export function commandFrame(...commands: MsgpackValue[]): Uint8Array {
  const packed = pack(commands)
  const frame = new Uint8Array(commandHeaderBytes + packed.length)
  const head = { session: new Uint8Array(sessionIdBytes), count: commands.length, serial: 1, floor: 0, notAfter: 0 }
  frame.set(packed, commandHeaderBytes)
  writeCommandHeader(frame, recordKind.command, head, 0)
  return frame
}

function questionOf(body: Uint8Array, terms: Partial<QueryFrame> = {}): QueryFrame {
  const plain = { scan: false, number: 1, consistency: 'linearizable', timeoutMs: 0 } as const
  return { ...plain, leastIndex: 0, leastRevision: 0, maxAgeMs: 0, body, ...terms }
}

/** What gets of these keys ask. */
export function getsOf(...keys: string[]): Uint8Array {
  return pack(keys.map(key => packReadRequest({ op: 'get', key: encoder.encode(key), atRevision: 0 })))
}

export function questionFrame(body: Uint8Array, terms: Partial<QueryFrame> = {}): Uint8Array {
  return writeQueryFrame(questionOf(body, terms))
}
