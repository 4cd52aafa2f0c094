// Publishes the calls of clients in Node on a tracing channel of `node:diagnostics_channel`, for
// OpenTelemetry and other tools.

import { tracingChannel } from 'node:diagnostics_channel'
import { isBytes } from '../../base/bytes.ts'
import { type Fate, StrettoError } from '../../base/errors/errors.ts'
import { commandOp } from '../../protocol/kv/commands.ts'
import { queryOp } from '../../protocol/kv/queries.ts'
import type { MsgpackValue } from '../../protocol/msgpack.ts'
import type { AnswerObserver, Timings } from '../core/timings.ts'
import { callNameOf } from '../machine/call-name.ts'
import type { RangeTracer } from '../read/range.ts'
import { PendingRead } from '../read/read-queue.ts'
import type { PendingWrite } from '../write/write-batch.ts'

/** What all events of one call share. Node adds `result` or `error`. */
export interface CallTrace {
  /** `put`, `get`, `txn` and others; `propose` and `query` for a state machine of your own. */
  readonly command: string
  /** The name of the command or query of a defined machine. */
  readonly call?: string
  /** With the prefix of its namespace; of a range, the beginning. Absent if the command names none. */
  readonly key?: string | undefined
  /** The id and the address of the node that has answered. */
  node?: string
  serverAddress?: string
  serverPort?: number
  /** Whether a write has been applied. Absent for reads that succeed. */
  fate?: Fate | 'applied'
  /** The time of each stage in milliseconds, as with `explain`. */
  timings?: Timings
}

const channel = tracingChannel<unknown, CallTrace>('stretto:command')
const namesOf = (numbers: object): ReadonlyMap<unknown, string> =>
  new Map(Object.entries(numbers).map(([name, number]) => [number, name]))
const writeNames = namesOf(commandOp)
const readNames = namesOf(queryOp)

/** The promise of a call that is not queued yet, with its events if somebody subscribes to them. */
export function traceCall(call: PendingWrite | PendingRead, calledAt: number): Promise<never> {
  if (!channel.hasSubscribers) return call.promise
  const isRead = call instanceof PendingRead
  const context = isRead
    ? contextOf(call.requests[0]!, readNames, 'query')
    : contextOf(call.command, writeNames, 'propose')
  return publish(context, !isRead, answered => {
    call.trace = { calledAt, answered }
    return call.promise
  })
}

/** Runs a call that reads a range to its end, with its events if somebody subscribes to them. */
export const traceRange: RangeTracer = (command, from, read) => {
  if (!channel.hasSubscribers) return read()
  return publish({ command, key: Buffer.from(from).toString() }, false, read)
}

/** Runs a query that an embedded node answers without its client. */
export function traceLocalQuery<T>(question: Uint8Array, answer: () => Promise<T>): Promise<T> {
  return channel.hasSubscribers ? publish(contextOf(question, readNames, 'query'), false, answer) : answer()
}

function publish<T>(context: CallTrace, isWrite: boolean, run: (answered: AnswerObserver) => Promise<T>): Promise<T> {
  const answered: AnswerObserver = ({ nodeId, endpoint }, timings) => {
    const [, serverAddress = '', port] = /^\[?(.*?)\]?:(\d+)$/.exec(endpoint.text) ?? []
    Object.assign(context, { node: nodeId, serverAddress, serverPort: Number(port), timings })
    if (isWrite) context.fate = 'applied'
  }
  const noted = (): Promise<T> =>
    run(answered).catch((error: unknown) => {
      if (error instanceof StrettoError) context.fate = error.fate
      throw error
    })
  return channel.tracePromise(noted, context)
}

function contextOf(packed: MsgpackValue, names: ReadonlyMap<unknown, string>, other: string): CallTrace {
  const [operation, first, second] = Array.isArray(packed) ? (packed as readonly MsgpackValue[]) : []
  const command = names.get(operation) ?? other
  // The definition of an index precedes its namespace.
  const key = command === 'index' || command === 'declareIndex' ? second : first
  const call = callNameOf(packed)
  return {
    command,
    ...(call !== undefined && { call }),
    key: isBytes(key) ? Buffer.from(key).toString() : undefined
  }
}
