// Serves the reservations of clients, and fails the commits that would disturb a holder.
//
// No write ever waits here: a write that waited would hold back all later ones of its client. Instead, a commit that
// its client can repeat is replaced by a command whose condition cannot hold, and the client then asks for a
// reservation itself. All other writes pass, so a reservation is no lock.
import { declareAccounts } from '../../base/accounts.ts'
import { concatBytes, readU16, writeU32 } from '../../base/bytes.ts'
import type { Env } from '../../base/env.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import type { AdminFrame } from '../../protocol/admin.ts'
import { clientFrameKind } from '../../protocol/client.ts'
import { type Command, packCommand } from '../../protocol/kv/commands.ts'
import { Footprint, type KeySet, recordsBehind } from '../../protocol/kv/footprint.ts'
import { keyBytes, keyText } from '../../protocol/kv/key-text.ts'
import { readRelease, readReserve } from '../../protocol/kv/reservation.ts'
import { type MsgpackValue, pack, unpack } from '../../protocol/msgpack.ts'
import { type Caller, commandOffset, commandsIn, proposalOffset, repeatableFlag } from '../../protocol/record.ts'
import type { Rights } from '../../state/kv/auth/rights.ts'
import { readCommands } from '../../state/kv/commands/command-table.ts'
import { type GrantCallback, ReservationTable } from './reservation-table.ts'

interface ReservationsParts {
  readonly env: Pick<Env, 'now' | 'after' | 'audit'>
  /** True while this node is the leader of a key-value store. */
  readonly grants: () => boolean
  readonly rightsOf: (caller: Caller | null) => Pick<Rights, 'read' | 'write'>
  /** Counts runs that were repeated because of a key, which is given with one character for each byte. */
  readonly countConflicts: (key: string, count: number) => void
}

/** The reservations of a node. An `owner` is the connection of a client. */
export class Reservations {
  readonly #parts: ReservationsParts
  readonly #table: ReservationTable
  #acceptedWrites = 0
  #endedWrites = 0
  /** The grants that wait until this many writes have ended, the earliest first. */
  readonly #grants: { readonly after: number; readonly next: () => void }[] = []

  constructor(parts: ReservationsParts) {
    this.#parts = parts
    this.#table = new ReservationTable(parts.env, next => {
      if (this.#endedWrites === this.#acceptedWrites) next()
      else this.#grants.push({ after: this.#acceptedWrites, next })
    })
    declareAccounts(parts.env, () => ({
      'writes that grants wait for': { total: this.#acceptedWrites - this.#endedWrites },
      'waiting grants': { total: this.#grants.length }
    }))
  }

  /** Returns false if the frame is no request about a reservation. @throws StrettoError BAD_REQUEST */
  handle(owner: object, caller: Caller | null, { number, request }: AdminFrame, answer: GrantCallback): boolean {
    const [name] = request
    if (name !== 'reserve' && name !== 'release') return false
    this.#table.release(owner, number)
    if (!this.#parts.grants()) {
      if (name === 'reserve') answer(null)
      return true
    }
    const { write } = this.#parts.rightsOf(caller)
    if (name === 'release') {
      for (const [key, count] of readRelease(request)) if (write.coversKey(key)) this.#parts.countConflicts(key, count)
      return true
    }
    const terms = readReserve(request)
    keepWritable(terms.footprint.reads, write)
    keepWritable(terms.footprint.writes, write)
    this.#table.reserve(owner, number, terms, answer)
    return true
  }

  closed(owner: object): void {
    this.#table.release(owner)
  }

  /** Returns what to propose for the frame of a write. Call `writeEnded` when it has been answered. */
  acceptWrite(owner: object, caller: Caller | null, frame: Uint8Array): Uint8Array {
    this.#acceptedWrites++
    const isRepeatable = frame[4] === clientFrameKind.command && (frame[proposalOffset.flags]! & repeatableFlag) !== 0
    if (!isRepeatable || this.#table.isEmpty) return frame
    try {
      return this.#withoutDisturbingCommits(owner, caller, frame)
    } catch (error) {
      // The node refuses a malformed record when it proposes it.
      if (error instanceof StrettoError) return frame
      throw error
    }
  }

  writeEnded(): void {
    this.#endedWrites++
    while (this.#grants.length > 0 && this.#grants[0]!.after <= this.#endedWrites) this.#grants.shift()!.next()
  }

  #withoutDisturbingCommits(owner: object, caller: Caller | null, frame: Uint8Array): Uint8Array {
    if (frame.length <= commandOffset.commands) return frame
    const packed = commandsIn(frame, 0)
    const rights = this.#parts.rightsOf(caller)
    const replacements = readCommands(packed, readU16(frame, commandOffset.count)).map(command => {
      const footprint = footprintOfCommit(command)
      return footprint !== null && this.#table.protects(owner, footprint) ? failingCommand(footprint, rights) : null
    })
    if (replacements.every(each => each === null)) return frame
    const commands = (unpack(packed) as readonly MsgpackValue[]).map((command, at) => replacements[at] ?? command)
    const changed = concatBytes([frame.subarray(0, commandOffset.commands), pack(commands)])
    writeU32(changed, 0, changed.length)
    return changed
  }
}

/** A user may delay only the writes to keys that it could overwrite anyway. */
function keepWritable({ keys, ranges }: KeySet, writable: Rights['write']): void {
  for (const key of keys) if (!writable.coversKey(key)) keys.delete(key)
  for (const range of ranges) {
    const [from, to] = recordsBehind(...range)
    if (!writable.coversRange({ from, to })) ranges.delete(range[0])
  }
}

/** Returns null for a plain write, which may share a record with commits. */
function footprintOfCommit(command: Command): Footprint | null {
  if (command.op !== 'txn' && (command.op !== 'put' || command.ifRevision === null)) return null
  const footprint = new Footprint()
  footprint.addWrites(command.op === 'txn' ? command.onTrue : [command], keyText)
  if (command.op === 'txn') footprint.addReads(command.compares, keyText)
  return footprint
}

/**
 * Returns a command that every release refuses with CONDITION_FAILED, also on a full disk. It names a key for which
 * the user has the permissions, and is null if there is none.
 */
function failingCommand({ writes }: Footprint, { read, write }: Pick<Rights, 'read' | 'write'>): MsgpackValue {
  const key = [...writes.keys].find(each => read.coversKey(each) && write.coversKey(each))
  if (key === undefined) return null
  return packCommand({ op: 'delete', key: keyBytes(key), ifRevision: Number.MAX_SAFE_INTEGER, previous: false })
}
