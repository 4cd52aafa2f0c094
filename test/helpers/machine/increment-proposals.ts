// Proposals that increment keys, so that the state shows lost and repeated commands.

import { packCommand } from '../../../lib/protocol/kv/commands.ts'
import { pack } from '../../../lib/protocol/msgpack.ts'
import { commandHeaderBytes, recordKind, sessionIdBytes, writeCommandHeader } from '../../../lib/protocol/record.ts'

const utf8 = new TextEncoder()

/** Each of these keys is increased by 1, in one record of a session of its own. */
export function incrementsOf(keys: readonly string[], session: number): Uint8Array {
  const commands = keys.map(key => packCommand({ op: 'increment', key: utf8.encode(key), by: 1 }))
  const proposal = Uint8Array.from(pack(commands, commandHeaderBytes))
  const id = new Uint8Array(sessionIdBytes)
  id[sessionIdBytes - 1] = session
  writeCommandHeader(
    proposal,
    recordKind.command,
    { session: id, count: keys.length, serial: 1, floor: 0, notAfter: 0 },
    0
  )
  return proposal
}
