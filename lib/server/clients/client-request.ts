// What a client and its request report about themselves, decoded once for all observers. Nothing is validated yet.
import { isBytes, readU16 } from '../../base/bytes.ts'
import { StrettoError } from '../../base/errors.ts'
import { clientFrameKind, queryHeaderBytes } from '../../protocol/client.ts'
import { commandOp } from '../../protocol/kv/commands.ts'
import { queryOp } from '../../protocol/kv/queries.ts'
import { type MsgpackValue, unpack } from '../../protocol/msgpack.ts'
import { commandOffset } from '../../protocol/record.ts'
import { wantsTimings } from '../../protocol/timings.ts'

const nameCharactersMax = 64

/** Name and address of the client of a link. */
export class ClientIdentity {
  /** `address:port`; empty if unknown. */
  readonly address: string
  /** The name in the hello of the client; null before it. */
  name: string | null = null
  /** Name and address without the port, which changes when a client reconnects. */
  label = ''

  constructor(address: string) {
    this.address = address
  }

  setName(name: string): void {
    this.name = name.slice(0, nameCharactersMax)
    this.label = `${this.name}@${this.address.replace(/:\d+$/, '')}`
  }
}

/** Numbers of queries follow those of commands. */
const queryBase = 256
/** `command` and `query`: the operation is unknown, as those of a custom state machine are. */
export const specialOperation = { command: 512, query: 513, resolve: 514, range: 515 } as const

export const operationNames: ReadonlyMap<number, string> = new Map([
  ...Object.entries(commandOp).map(([name, op]) => [op as number, name] as const),
  ...Object.entries(queryOp).map(([name, op]) => [queryBase + op, name] as const),
  ...Object.entries(specialOperation).map(([name, number]) => [number as number, name] as const)
])

export interface ClientRequest {
  readonly frame: Uint8Array
  readonly of: 'write' | 'read'
  readonly number: number
  /** In milliseconds of the Env's clock. */
  readonly arrivedAt: number
  /** Number of the first operation in the frame, see `operationNames`, and how many operations it has. */
  readonly operation: number
  readonly count: number
  /** False for a custom state machine, whose commands and queries cannot be decoded. */
  readonly isKeyValue: boolean
  /** The client has asked for the stage timings. */
  readonly explain: boolean
}

export function readRequest(frame: Uint8Array, number: number, arrivedAt: number, isKeyValue: boolean): ClientRequest {
  const kind = frame[4]
  const isCommand = kind === clientFrameKind.command
  const isQuery = kind === clientFrameKind.read
  const isWrite = isCommand || kind === clientFrameKind.resolve
  const at = isCommand ? commandOffset.commands : queryHeaderBytes
  let operation: number = isWrite ? specialOperation.resolve : specialOperation.range
  if (isCommand || isQuery) {
    const named = isKeyValue ? firstOperation(frame, at) + (isCommand ? 0 : queryBase) : 0
    const unknown = isCommand ? specialOperation.command : specialOperation.query
    operation = operationNames.has(named) ? named : unknown
  }
  return {
    frame,
    of: isWrite ? 'write' : 'read',
    number,
    arrivedAt,
    operation,
    count: isCommand ? readU16(frame, commandOffset.count) : isQuery && isKeyValue ? arrayLength(frame, at) : 1,
    isKeyValue,
    explain: wantsTimings(frame)
  }
}

/** The first number in the arrays that begin at `at`, which names the first command or query; it is a small one. */
function firstOperation(bytes: Uint8Array, at: number): number {
  let next = at
  while ((bytes[next]! & 0xf0) === 0x90 || bytes[next] === 0xdc) next += bytes[next] === 0xdc ? 3 : 1
  return bytes[next] ?? 0
}

/** The length in the header of an array; 1 if there is none, or if it is empty. */
function arrayLength(bytes: Uint8Array, at: number): number {
  const token = bytes[at] ?? 0
  if (token > 0x90 && token <= 0x9f) return token & 15
  return token === 0xdc ? readU16(bytes, at + 1) : 1
}

/** The commands or queries of a request; none if they are invalid. */
export function operationsIn({ frame, of }: ClientRequest): readonly MsgpackValue[] {
  try {
    const list = unpack(frame.subarray(of === 'write' ? commandOffset.commands : queryHeaderBytes))
    return Array.isArray(list) ? (list as readonly MsgpackValue[]) : []
  } catch (error) {
    if (error instanceof StrettoError) return []
    throw error
  }
}

/** The first byte string of the commands or queries, which is a key in every request that has keys; null for none. */
export function firstKey(request: ClientRequest): Uint8Array | null {
  const operations: readonly unknown[] = operationsIn(request)
  return operations.flat(Number.POSITIVE_INFINITY).find(isBytes) ?? null
}
