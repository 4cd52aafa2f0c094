// A state machine for tests, which lists every executed command, and proposals for it.
import { writeU32 } from '../../../lib/base/bytes.ts'
import { pack } from '../../../lib/protocol/msgpack.ts'
import { commandHeaderBytes, recordKind, writeCommandHeader } from '../../../lib/protocol/record.ts'
import type { MemoryMachine } from '../../../lib/state/application/memory-machine.ts'

/** A command is a text; executing it appends it to the list, and answers the list's length. */
export class Tally implements MemoryMachine {
  #done: string[] = []

  apply(command: Uint8Array): Uint8Array {
    this.#done.push(Buffer.from(command).toString())
    return Buffer.from(String(this.#done.length))
  }

  query(): Uint8Array {
    return Buffer.from(JSON.stringify(this.#done))
  }

  save(): Uint8Array {
    return Buffer.from(JSON.stringify(this.#done))
  }

  load(bytes: Uint8Array): void {
    this.#done = JSON.parse(Buffer.from(bytes).toString()) as string[]
  }
}

interface ProposalOptions {
  /** Names the session; its opening time is 0. */
  readonly session: number
  readonly serial: number
  readonly floor?: number
  readonly number?: number
  readonly timeoutMs?: number
}

/** A proposal with these commands. */
export function proposalOf(commands: readonly string[], options: ProposalOptions): Uint8Array {
  const { session, serial, floor = 0, number = 0, timeoutMs = 5_000 } = options
  const proposal = Uint8Array.from(
    pack(
      commands.map(command => Buffer.from(command)),
      commandHeaderBytes
    )
  )
  const id = new Uint8Array(18)
  id[7] = 1
  id[17] = session
  writeCommandHeader(
    proposal,
    recordKind.command,
    { session: id, count: commands.length, serial, floor, notAfter: 0 },
    timeoutMs
  )
  writeU32(proposal, 12, number)
  return proposal
}
