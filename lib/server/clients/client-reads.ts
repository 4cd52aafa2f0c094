// Answers the reads of one client connection from the state of this node, once the read is as recent as it has to be.
import type { Env } from '../../base/env.ts'
import { StrettoError } from '../../base/errors.ts'
import { timeoutWithin } from '../../node/limits.ts'
import type { Node } from '../../node/node.ts'
import type { ReadConditions } from '../../node/node-parts.ts'
import type { ReadTimeline } from '../../node/requests/reads.ts'
import { type QueryFrame, writeQueryReply, writeWindowHint } from '../../protocol/client.ts'
import type { Caller } from '../../protocol/record.ts'
import type { ServedRuntime } from './client-service-parts.ts'
import type { ConnectionLoad } from './load.ts'
import type { Outbox } from './outbox.ts'
import type { ConnectionObserver } from './request-observers.ts'
import type { Scans } from './scans.ts'
import type { WatchConnection } from './watches.ts'

/** A smaller answer is sent even if the outbox is full: to run its query again could cost more than its memory. */
const smallAnswerBytesMax = 16_384

/** The connection whose reads these are. */
interface ReadConnection extends WatchConnection {
  readonly env: Env
  /** Revision of the store. */
  readonly revision: () => number
  readonly login: { readonly caller: Caller | null }
  readonly load: ConnectionLoad
  readonly observer: ConnectionObserver
  readonly outbox: Outbox
  readonly scans: Scans
  readonly isClosed: () => boolean
}

/** The pending reads of one client connection. */
export class ClientReads {
  readonly #connection: ReadConnection

  constructor(connection: ReadConnection) {
    this.#connection = connection
  }

  /** @param frame - The one that the query was read from. */
  read(query: QueryFrame, frame: Uint8Array, { node, machine }: ServedRuntime, now: number): void {
    const { env, revision, load, observer, outbox, scans, isClosed } = this.#connection
    const scan = query.scan ? scans.begin(query.number) : null
    if (query.scan && scan === null) return
    const request = observer.begin(frame, query.number, now)
    const least = query.leastRevision
    const cost = load.costOf(query)
    load.begin(cost)
    const deadline = now + timeoutWithin(node.limits, query.timeoutMs)
    const { consistency } = query
    const conditions: ReadConditions = {
      consistency: consistency === 'linearizable' || consistency === 'lease' ? consistency : 'local',
      leastIndex: query.leastIndex,
      timeoutMs: query.timeoutMs,
      until: least === 0 ? null : () => revision() >= least,
      bytes: query.body.length,
      isRetried: true
    }
    const granted = (error: Error | null, stamps: ReadTimeline | null): void => {
      if (isClosed()) return
      const servedAt = env.now()
      const ended = (fault: Error | null): void => {
        if (scan === null) load.end(cost, fault === null)
        observer.readEnded(request, stamps, servedAt, fault)
      }
      if (scan !== null) {
        const refused = error ?? tooOld(query, node)
        load.end(cost, refused === null)
        return scans.read(query, scan, machine, refused, ended)
      }
      const refuse = (refused: Error): void => {
        ended(refused)
        this.#connection.refuse(query.number, refused)
      }
      if (error !== null) return refuse(error)
      const run = (ran: (isAnswered: boolean) => void): void => {
        const refused = env.now() >= deadline ? notReceivedError() : tooOld(query, node)
        if (refused === null) return this.#runQuery(query, { node, machine }, ended, ran)
        refuse(refused)
        ran(true)
      }
      outbox.queries.run(deadline, ran => this.#connection.guard(() => run(ran)))
    }
    node.read(conditions, (...outcome) => this.#connection.guard(() => granted(...outcome)))
  }

  /** @param ran - Called with false if the answer was dropped, because the client has not received earlier ones. */
  #runQuery(
    query: QueryFrame,
    { node, machine }: ServedRuntime,
    ended: (fault: Error | null) => void,
    ran: (isAnswered: boolean) => void
  ): void {
    const { number, consistency } = query
    const { load, outbox, login, isClosed } = this.#connection
    const ageMs = consistency === 'stale' ? Math.ceil(node.stateAgeMs) : 0
    const answered = (error: Error | null, body: Uint8Array): void => {
      if (isClosed()) return
      if (body.length > smallAnswerBytesMax && outbox.isFull) return ran(false)
      const times = load.times(load.costOf(query))
      ended(error)
      if (error === null) {
        load.recordResultSize(body.length, query)
        const { term } = node.raft.status
        const reply = { number, consistency, term, index: node.applied, ageMs, body }
        const frame = writeQueryReply(reply, machine.answerReservedBytes)
        writeWindowHint(frame, times)
        outbox.add(frame)
      } else this.#connection.refuse(number, error)
      ran(true)
    }
    machine.query(query.body, answered, node.clusterTime, login.caller)
  }
}

function notReceivedError(): StrettoError {
  const text = 'the read timed out while the client had not received earlier answers'
  return new StrettoError('TIMED_OUT', text, { fate: 'not-applied' })
}

/** Refuses a stale read if the last leader contact is older than the client accepts; null if it is not. */
function tooOld({ maxAgeMs }: QueryFrame, { stateAgeMs }: Node): StrettoError | null {
  if (maxAgeMs === 0 || stateAgeMs <= maxAgeMs) return null
  const text = `the state of this node may be ${Math.ceil(stateAgeMs)} ms old; the read allows ${maxAgeMs} ms`
  return new StrettoError('UNAVAILABLE', text, { fate: 'not-applied', retryAfterMs: 50 })
}
