// Proposals with key-value commands of a few sessions, with rising serials. A proposal may be repeated.
import { toHex } from '../../../lib/base/bytes.ts'
import { packCommand } from '../../../lib/protocol/kv/commands.ts'
import { pack } from '../../../lib/protocol/msgpack.ts'
import {
  commandHeaderBytes,
  inOrderFlag,
  recordKind,
  recordOffset,
  sessionIdBytes,
  writeCommandHeader
} from '../../../lib/protocol/record.ts'
import { del, increment, put } from '../../state/kv/harness.ts'
import { type VersionOneCommand } from './kv-writes.ts'

export interface Proposal {
  readonly bytes: Uint8Array
  readonly session: string
  readonly serial: number
  readonly count: number
  /** It is refused while an earlier proposal of its session is missing. */
  readonly inOrder: boolean
}

export class Proposals {
  readonly #serials: number[] = []
  readonly #all: Proposal[] = []
  #number = 0

  /** The next commands of a session. */
  next(session: number, count: number, inOrder: boolean): Proposal {
    const serial = this.#serials[session] ?? 1
    this.#serials[session] = serial + count
    const id = new Uint8Array(sessionIdBytes)
    id[sessionIdBytes - 1] = session
    const packed = pack(Array.from({ length: count }, () => packCommand(this.#command())))
    const bytes = new Uint8Array(commandHeaderBytes + packed.length)
    writeCommandHeader(bytes, recordKind.command, { session: id, count, serial, floor: 0, notAfter: 0 }, 0)
    if (inOrder) bytes[recordOffset.flags] = inOrderFlag
    bytes.set(packed, commandHeaderBytes)
    const proposal = { bytes, session: toHex(id), serial, count, inOrder }
    this.#all.push(proposal)
    return proposal
  }

  /** An earlier proposal; null if there is none. */
  again(which: number): Proposal | null {
    return this.#all[which % Math.max(1, this.#all.length)] ?? null
  }

  /** The next command. Most commands change the same few keys. */
  #command(): VersionOneCommand {
    const number = ++this.#number
    const key = `k${number % 3}`
    switch (number % 6) {
      case 0:
        return del(key, { previous: true })
      case 1:
        return increment('n', number)
      case 2:
        return put(key, `v${number}`, { ifRevision: 1, previous: true })
      case 3:
        return increment(key, 1)
      default:
        return put(key, `v${number}`)
    }
  }
}
